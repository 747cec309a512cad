"""Runs the same pods on k8slite's kubelet and on the real one, and compares what users see."""
