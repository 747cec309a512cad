"""The supervisor: the process that starts a cluster's components and keeps them running.

daemon.py supervisor.py                   the main function, and the restarts of components; start
                                          here
lifecycle.py starting_store.py making_network.py
                                          start and stop the components in order
reporter.py waiting.py                    tell `up` about progress, and explain a slow start
operations.py observing.py changes.py     answer the control socket: status, stop, scale and repair
operator.py                               stops and starts components as a runbook says
endpoint.py load_balancer.py rotation.py  how users' connections reach an API server
starvation.py                             watches whether the components lack CPU time
publisher.py                              holds the published ports
reboots.py                                resets a node whose process 1 has died
"""
