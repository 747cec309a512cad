"""Whole experiments: one run, a batch of files, or a range of seeds, each with its verdict."""
