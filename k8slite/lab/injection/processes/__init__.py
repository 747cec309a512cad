"""Injects and heals process, network and disk faults in real clusters."""
