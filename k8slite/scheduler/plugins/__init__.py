"""The built-in plugins, and the tables that say which of them run.

table.py                              the plugins by name, and the default ones; start here
basics.py                             gates, priority order, node name, unschedulable nodes and host
                                      ports
resources.py dynamic_resources.py     CPU, memory and devices
node_affinity.py taints.py images.py  choose nodes by their labels, taints and images
pod_affinity.py spread.py             place pods relative to other pods
volumes.py volume_limits.py           volume binding, zones and limits
preemption.py binder.py               make room for a pod, and bind it
"""
