"""HTTP/1.1 over any stream: a client connection, and a small server."""
