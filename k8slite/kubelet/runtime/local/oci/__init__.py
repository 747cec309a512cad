"""Runs containers with runc or crun."""
