"""Implements `k8slite chaos run --vary` and `--repeat`, which compare configurations."""
