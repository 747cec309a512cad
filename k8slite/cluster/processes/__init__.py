"""Forks and supervises a cluster's processes.

launch.py                           starts the supervisor and the zygote
zygote.py template.py               import modules once, for one cluster or for many
forking.py proc_self.py             make a forked process look like a new program
link.py protocol.py supervised.py   the supervisor's connection, messages and state for each process
logs.py log_reading.py reports.py   write and read logs and structured records
excuses.py                          tells components whether starvation excuses a silent peer
memory.py                           measures the memory of processes
"""
