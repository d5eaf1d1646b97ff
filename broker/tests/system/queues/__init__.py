"""The job queue and the HTTP gateway."""
