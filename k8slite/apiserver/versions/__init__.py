"""Converts objects between the versions of their kind."""
