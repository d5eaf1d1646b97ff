"""The parts of `.ci/bench --at-scale`, and what they share."""
