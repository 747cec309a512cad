"""Scenarios: their values, and the format of their files."""
