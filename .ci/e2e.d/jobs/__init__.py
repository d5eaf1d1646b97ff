"""Share groups as a job queue: the evidence of the point `job-faults`, and `.ci/bench --queue`. See README.md."""
