"""The SQS endpoint, and the job frameworks that use it."""
