"""Utilities shared by the store and the cluster. This package imports from neither.

The outside world:
host.py                     `Host`, the interface to network, disk, randomness and time; start here
linux/                      the real implementation of `Host`
atomic_files.py             replaces a file in one step
large_files.py own_files.py text_files.py
                            files that exceed memory, that may be the user's, or that people wrote

Connections:
streams.py pipe.py          helpers for both ends of a connection, and connections within a process
polling.py direct_polling.py
                            wait for many sockets with few task switches
tls.py renewal.py           TLS over any stream, and reloading of certificates
http/ grpc/                 HTTP/1.1 and gRPC over any stream

Tasks and processes:
nursery.py alarm.py backoff.py
                            background tasks, timers that save wake-ups, and retry delays
starvation.py postponing.py extend timeouts, or postpone their verdict, while CPU time is short
python.py memory.py         interpreter settings, and returning unused memory
prometheus.py process_metrics.py reports.py
                            metrics, and structured records for experiments
programs.py serve_command.py etcd_program.py
                            errors and command lines of programs that we start

Shared definitions:
kv/ identity.py moments.py  the store's commands, its identity, and the moments that faults aim at
duration.py varint.py base64url.py words.py
                            small parsers and formats
cli/ page/                  terminal output, and offline HTML pages
version.py exports.py
                            the release number, and lazy exports
"""
