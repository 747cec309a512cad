"""The part of `k8slite doctor` that needs the laboratory: faults, and trials on real clusters."""
