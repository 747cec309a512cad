"""Runs the members of a benchmark on other machines, through SSH."""
