"""Measures the CPU time of everyday kubectl and Helm work. Run `python -m bench.everyday`."""
