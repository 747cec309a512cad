"""The scheduling cycle: the choice of a node, and preemption if none fits."""
