"""Probes a cluster's components and derives its overall health."""
