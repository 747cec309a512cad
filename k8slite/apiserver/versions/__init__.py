"""Converts objects of built-in kinds between the versions of their kind."""
