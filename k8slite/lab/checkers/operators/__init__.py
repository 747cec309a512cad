"""Judges the journal of one run of an operator. `oracles` has the checker. Pure."""
