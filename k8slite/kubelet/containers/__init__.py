"""Preparing, starting and stopping the containers of a pod.

setup.py                                    prepares a pod, and then each container; start here
pod_volumes.py sandbox.py                   the pod's volumes and sandbox
starter.py pulling.py resources.py          start a container, with its image and its limits
hooks.py waiting.py                         lifecycle hooks, and events for containers that wait
resize.py resizer.py                        decide and apply in-place resizes
termination.py messages.py server_watch.py  stop containers, read their last message, and observe
                                            the stop signal
"""
