"""Validation of pods and pod templates.

spec.py                                 a whole pod spec; start here
containers.py environment.py probes.py  containers, their variables, and their probes and hooks
volumes.py scheduling.py                volume sources; affinity, tolerations and spread
security.py operating_system.py         security contexts, and the fields that an operating system
                                        supports
updates.py subresources.py status.py    changes of an existing pod
"""
