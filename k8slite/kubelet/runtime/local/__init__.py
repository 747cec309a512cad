"""The `process` and `oci` runtimes, which the kubelet runs with one shim per container."""
