"""Sends the same requests to a real kube-apiserver and to ours, and compares the answers."""
