"""What differs between kinds when objects are written: one strategy for each."""
