"""The resource usage of a node and its pods."""
