"""The API server's own HTTP/1.1 server, which is tuned for many requests and watches.

connection.py parser.py                       serve and parse an HTTP/1.1 connection; start here
http2_connection.py http2_messages.py http2_output.py
                                              the same for HTTP/2
message.py request_info.py audit_decision.py  requests and responses, as handlers see them
transfer.py caching.py websocket_stream.py    timeouts and compression, ETags, and responses over
                                              WebSockets
connection_tracker.py buffers.py              limit the number of connections, and their memory
"""
