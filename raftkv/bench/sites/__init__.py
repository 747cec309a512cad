"""Members and clients in sites that are far apart, for benchmarks and for `raftkv plan`."""
