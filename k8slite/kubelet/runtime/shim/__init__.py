"""The shim: a small process for each container, which outlives the kubelet."""
