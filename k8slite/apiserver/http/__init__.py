"""The API server's own HTTP/1.1 server, which is tuned for many requests and watches."""
