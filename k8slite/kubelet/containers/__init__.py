"""Preparing, starting and stopping the containers of a pod.

setup.py                                    prepares a pod, and then each container; start here
pod_volumes.py renewals.py sandbox.py       the pod's volumes, their updates, and its sandbox
starter.py pulling.py resources.py          start a container, with its image and its limits
hooks.py waiting.py                         lifecycle hooks, and events for containers that wait
kernel_settings.py                          events for the global settings that containers write
resize.py resizer.py                        decide and apply in-place resizes
termination.py messages.py                  stop containers, and read their last message
server_watch.py process_signals.py          observe a stopping server, without changing it
signal_tracing.py signal_tracer.py          trace its signals, if an experiment asks for that
"""
