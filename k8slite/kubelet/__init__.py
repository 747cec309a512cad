"""The kubelet: runs the pods of one node, and reports their status."""
