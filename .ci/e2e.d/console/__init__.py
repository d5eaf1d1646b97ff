"""The parts of the point `console-data`, one for each subject of the console."""
