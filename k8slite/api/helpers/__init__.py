"""What several components compute from objects: QoS, taints, affinity, quota."""
