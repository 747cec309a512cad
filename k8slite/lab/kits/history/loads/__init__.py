"""The workloads that check the data of a user's application.

sets.py registers.py queues.py locks.py appends.py
                              one workload each
settling.py convergence.py    wait for missing writes, and tell late ones from lost ones
replicas.py                   compares each pod's own server with the primary
"""
