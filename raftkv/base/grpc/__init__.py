"""gRPC over any stream: for etcd's API, container runtimes, plugins and probes.

channel.py connection.py call.py      the client: a reconnecting channel, one connection, one call
server.py server_call.py service.py   the server: one connection, one call, the offered methods
budget.py                             limits the memory of unread responses
protocol.py status.py compression.py  gRPC's framing, status codes and compressed messages
http2.py header_decoder.py hpack_parts.py
                                      the server's side of HTTP/2 and HPACK (pure)
schema.py etcd_messages.py            protobuf classes built from tables, and etcd's table
tls.py                                TLS contexts with ALPN
"""
