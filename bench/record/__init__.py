"""Records the published benchmark results: `python -m bench.record`."""
