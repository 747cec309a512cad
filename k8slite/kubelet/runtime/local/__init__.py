"""The runtimes `process` and `oci`, which the kubelet runs itself, with one shim each container."""
