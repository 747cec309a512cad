"""Deliberate faults of processes, networks and disks, and their repair."""
