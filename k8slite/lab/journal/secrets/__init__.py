"""Finds passwords and the values of Secrets, and hides them in records and other text."""
