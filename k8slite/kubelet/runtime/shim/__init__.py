"""The shim: a small process for each container, which outlives the kubelet.

shim.py launcher.py                 the shim, and the kubelet's client that starts it; start here
sandbox.py users.py                 a pod's namespaces, and its user namespace
covers.py kernel.py                 hide the machine's kernel settings; helpers for mounts
streams.py log.py attach.py terminal.py
                                    a container's input and output
tracing.py                          lets a tracer attach before the program starts
"""
