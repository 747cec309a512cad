"""Builds a container's environment variables, downward API values and DNS files."""
