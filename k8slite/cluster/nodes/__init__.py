"""The parts of a node: its machine in the local cloud, its kubelet, its network.

machines.py hosts.py reboot.py    which nodes exist, their hosts, and what a reboot takes from them
kubelet.py settings.py            a node's kubelet, and its settings
network.py                        a node's network process
host_access.py publishing.py      connections from pods to the machine, and from it to nodes
api_access.py add_ons.py          where network add-ons find the API, and the cluster's ranges
system_pods.py                    the cluster's own processes as pods
"""
