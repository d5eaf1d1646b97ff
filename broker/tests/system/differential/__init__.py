"""The differential test: sends the same requests to Apache Kafka and to Flotilla. See README.md in this directory."""
