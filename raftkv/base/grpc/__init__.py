"""gRPC over any stream: for etcd's API, container runtimes, plugins and probes."""
