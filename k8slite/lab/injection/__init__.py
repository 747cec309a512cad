"""Injects faults into running clusters, and heals them."""
