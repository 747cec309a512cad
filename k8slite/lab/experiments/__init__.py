"""Runs experiments: a single run, a batch of files, a range of seeds, or a comparison."""
