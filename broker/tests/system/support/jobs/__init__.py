"""Share groups as a job queue: the workers in Go, and the evidence of the test `job-faults`. See README.md."""
