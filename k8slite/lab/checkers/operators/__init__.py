"""Checks the journal of one operator run. The checker is in `oracles` (pure)."""
