"""Avro, Protobuf and JSON Schema records."""
