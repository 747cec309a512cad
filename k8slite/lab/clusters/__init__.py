"""Clusters controlled from Python: lightweight, multi-process and simulated."""
