"""A property test: random schemas and values in all three formats, checked against Confluent's Python serializers."""
