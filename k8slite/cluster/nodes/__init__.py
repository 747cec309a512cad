"""The parts of a node: its machine in the local cloud, its kubelet, its network.

machines.py hosts.py reboot.py    which nodes exist, their hosts, and what a reboot takes from them
kubelet.py settings.py            a node's kubelet, and its settings
network.py                        a node's network process
host_access.py publishing.py      connections from pods to the machine, and from it to nodes
api_access.py add_ons.py          where network add-ons find the API, and the cluster's ranges
system_pods.py                    the cluster's own processes as pods

The control plane runs outside the nodes. If a node has the control plane role, as in kind, its
kubelet shows the control plane's processes as mirror pods. With `up --metrics`, the first node does
so if no node has that role.

Image pulls and forwarded DNS queries use the machine's network, where its VPN and stub resolver
work. Pods reach its loopback interface only through a relay for each port that the user opens.

The supervisor opens published ports, and passes the sockets to a relay in the node network. So the
ports stay open when the relay restarts, and the same code works with and without root.
"""
