"""Admission: the built-in plugins, policies and webhooks, and their order.

chain.py                            runs built-in plugins, policies and webhooks; start here
dynamic/                            CEL policies and webhooks
pods.py pod_security.py secrets.py  plugins for pods
limits.py quota.py events.py        limit ranges, resource quotas, and the rate of Events
nodes.py taints.py                  what a kubelet may write, and the taints of new nodes
namespaces.py owners.py repairs.py  plugins for the metadata of any object
storage.py devices.py               volume claims and resource claims
ingresses.py network_policies.py certificates.py
                                    plugins for one kind each
optional.py                         plugins that are disabled by default
"""
