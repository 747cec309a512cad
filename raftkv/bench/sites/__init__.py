"""Models geographically distributed members and clients, for benchmarks and `raftkv plan`."""
