"""Load generators, which run as processes of their own.

closed_loop.py open_loop.py               send when the last request is answered, or on a schedule
steady.py observing.py                    measure how other events affect clients
watch_receiver.py etcd_watches.py         many watchers, through the native protocol or etcd's API
sources.py sockets.py                     the requests and the socket of one connection
protocols.py grpc_frames.py protobuf.py   minimal encoders for raftkv's protocol and etcd's
"""
