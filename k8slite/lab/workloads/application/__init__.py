"""The workloads that check the data of a user's application: set, register, queue and lock.

load.py         the class that declares a workload, and the driver that each extends
pool.py         the clients, each beside one pod, and the history of their calls
program.py      the running program of one client
protocol.py     the lines that it reads and writes
settling.py     the wait for writes that are missing in the end
convergence.py  whether they are late or lost

Each client program runs in the network namespace of one pod, which puts it on that pod's side of
any partition.
"""
