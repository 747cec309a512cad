"""One short test for each safety rule. `make mutants` measures what they miss."""
