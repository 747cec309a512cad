"""Injects and heals process, network and disk faults in real clusters.

Each component has its own IP address, so a partition is a filter on the component's sockets and
needs no firewall rules on the host. The sockets share one eBPF program, so healing also reaches
those that are already closed. To add latency, the component splices an in-process relay into its
open connections (`netsim/forwarding.py`). Where eBPF is not allowed, as in most rootless clusters,
the relay also implements partitions and packet loss.

`stall-leases` uses an admission webhook, which the supervisor serves, so it works with
kube-apiserver too.
"""
