"""The fixes of a workload that services, elections and databases share.

workloads.py   finds the objects that a fix changes, as the run saw them
replicas.py    more replicas, disruption budgets and rolling updates
scheduling.py  the placement of pods
"""
