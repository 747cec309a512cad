"""Reconstructs from a journal who led, when leaders failed over, and who did the work. Pure."""
