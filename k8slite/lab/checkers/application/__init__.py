"""Decides whether the user's workloads are ready after healing, and whether they serve."""
