"""Strategies, which hold the kind-specific rules for writing objects."""
