"""Evicts pods when their node runs short of memory, disk space or processes."""
