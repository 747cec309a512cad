"""Runs the stores that are measured: raftkv and etcd.

table.py                            the common interface of the stores
members.py etcd.py remote.py        start raftkv, start etcd, or connect to an existing cluster
clients.py filling.py survey.py     clients that survive a failover, preloading keys, and member
                                    status
leadership.py failovers.py operating.py
                                    move the leader, make it fail, and run maintenance
links.py partitions.py sockets.py   add latency between members, and partition them without root
"""
