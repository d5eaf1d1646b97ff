"""The end-to-end tests, one module each, with `TITLE`, `SECONDS` (the time limit) and `play(stage, report)`."""
