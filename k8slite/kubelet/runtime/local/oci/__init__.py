"""Containers by runc or crun."""
