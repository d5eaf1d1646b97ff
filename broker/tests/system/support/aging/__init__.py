"""The parts of the point `aging`: what happens each day, and what is measured."""
