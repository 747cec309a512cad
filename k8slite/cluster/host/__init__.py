"""Detects the capabilities and missing requirements of the host machine."""
