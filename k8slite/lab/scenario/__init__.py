"""The scenario data model and file format.

values.py steps.py ranges.py      a scenario, its steps, and duration ranges; start here
files.py format.py parameters.py  read a file, convert its data, and substitute parameters
plugins.py                        adds a user's faults, workloads and checkers
references.py manifests.py        check a scenario without a cluster
written.py                        further checks for the scenarios in files
addresses.py                      the virtual addresses that it names
origin.py                         whether its pods are ours or the user's
hazards.py                        how its faults and tasks can destroy data
passwords.py headers.py           keep its secrets out of output
"""
