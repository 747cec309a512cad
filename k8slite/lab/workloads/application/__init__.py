"""The workloads that check the data of a user's application: set, register, queue and lock.

load.py options.py          the class that declares a workload, its driver, and its `client` option
sets.py registers.py queues.py locks.py appends.py
                            one workload each
pool.py                     the clients, each beside one pod, and the history of their calls
program.py protocol.py      the running program of one client, and the lines that it speaks
settling.py convergence.py  wait for missing writes, and tell late ones from lost ones
members.py endpoints.py status.py
                            use a database's members and endpoints, and ask for their roles

Each client program runs in the network namespace of one pod, which puts it on that pod's side of
any partition.
"""
