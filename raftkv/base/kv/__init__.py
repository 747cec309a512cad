"""Definitions that all layers of the store share: commands, results and size thresholds."""
