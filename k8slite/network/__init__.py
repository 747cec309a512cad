"""The cluster's network as root: a switch, nodes and pods, each a network namespace.

    host --- switch (bridge) --+-- node 1 (bridge "pods") --+-- pod
                               |                            +-- pod
                               +-- node 2 ...

topology.py removal.py      create and remove the switch and the nodes
pods.py cni/ host_ports.py  connect pods to their node, by ourselves or by CNI plugins
routes.py announce.py control_planes.py
                            routes between nodes, and addresses of load balancers and control planes
policy/                     enforces NetworkPolicies
egress.py firewall.py host_routes.py
                            egress through the host, and what can block it
egress_filter.py allowances.py refusals.py
                            the filter that keeps a test's cluster from having egress
addresses.py                names and addresses (pure)
namespaces.py
                            network namespaces by name, and ways into them
wipe.py sysctls.py          empty a node's namespace and apply its saved sysctls, as a reboot does
arp_probe.py                finds the nodes that answer for a virtual address
cuts.py                     keeps ARP from crossing a partition
netlink.py raw_netlink.py nft_expressions.py
                            the requests to the kernel, with and without pyroute2

On the host itself there is one interface and nothing else.
"""
