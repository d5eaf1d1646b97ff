"""The cluster and the Kafka clients of the script `train`."""
