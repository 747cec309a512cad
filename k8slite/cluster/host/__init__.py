"""Detects the capabilities and missing requirements of the host machine.

requirements.py capabilities.py   what a cluster needs, and which runtime and proxy mode can run
doctor.py problem.py facts.py     the checks of `k8slite doctor`, their results, and facts for bug
                                  reports
file_systems.py                   whether a directory can hold a cluster
user_namespace.py systemd.py      namespaces and cgroups for rootless clusters
isolation.py                      whether nodes can have hosts of their own
environment.py                    isolates a cluster from the shell that starts it
joining.py launchers.py           enter a cluster's network, and write stand-ins for programs
"""
