"""The parts of the point `job-queue-http`."""
