"""Runs chaos experiments on real and simulated clusters, and shows what happened."""
