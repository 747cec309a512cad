"""Runs containers with runc or crun.

backend.py bundle.py                run a container, and write its `config.json`; start here
users.py seccomp.py device_nodes.py image_volumes.py
                                    parts of that configuration
cgroups.py delegated.py weights.py  cgroups and resource limits
rootless.py pod_users.py            user namespaces, for rootless clusters and for single pods
trial.py                            tests whether a container can be created on this host
"""
