"""kube-proxy: implements Services on a node, by packet filter rules or relays.

proxy.py                the loop that watches the API and calls a writer; start here
table.py propagation.py
                        what the node must forward, and delayed removal of endpoints (pure)
writer.py modes/        the interface of writers, and those for iptables, nftables, IPVS and relays
command.py cleanup.py   run the programs that write rules, and remove all rules
conntrack.py conntrack_netlink.py
                        remove outdated UDP flows
node_port_health.py     health checks for load balancers
healthz.py status_server.py metrics.py
                        the proxy's own health, status and metrics
"""
