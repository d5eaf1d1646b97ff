"""Apache Kafka's protocol, clients, tools and frameworks."""
