"""Clusters that Python starts and controls: light ones, real processes, and simulated ones."""
