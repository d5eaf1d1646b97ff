"""What the scripted tests of `flotilla link` share: small sources of Apache Kafka, and the commands of a move."""
