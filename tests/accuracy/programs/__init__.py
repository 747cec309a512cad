"""Measures the verdicts of `k8slite chaos leader` on third-party programs."""
