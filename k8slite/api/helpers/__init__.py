"""Calculations that several components share: QoS, taints, affinity and quota."""
