"""Forks and supervises a cluster's processes."""
