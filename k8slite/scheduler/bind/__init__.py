"""The binding cycle, and the status of pods that got no node."""
