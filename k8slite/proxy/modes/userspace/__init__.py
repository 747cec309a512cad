"""The userspace proxy mode, which relays connections in the proxy's own process."""
