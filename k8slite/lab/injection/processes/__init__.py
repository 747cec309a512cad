"""Injects and heals process, network and disk faults in real clusters.

Each component has its own IP address, so a partition is a filter on the component's sockets and
needs no firewall rules on the host. The sockets share one eBPF program, so healing also reaches
those that are already closed. To add latency, the component splices an in-process relay into its
open connections (`netsim/forwarding.py`). Where eBPF is not allowed, as in most rootless clusters,
the relay also implements partitions and packet loss.

`stall-leases` uses an admission webhook, which the supervisor serves, so it works with
kube-apiserver too.

In the supervisor:
injector.py active.py                   the injector, and what its mechanisms share; start here
requests.py remote.py                   its requests on the control socket, and their client
targets.py moments.py takeover.py       find the victims, wait for a moment, and time the failover
holders.py                              finds the holder of a virtual address
process_faults.py node_power.py lost_disk.py
                                        kill, pause and restart; power loss; loss of a member's disk
settings.py links.py addresses.py       network, disk and clock faults, as settings of components
fake_nodes.py fleet_faults.py           faults of fake nodes that share one process
api.py lease_stall.py                   API faults, and stalled Lease writes
delegates.py jobs.py                    work that runs in other processes

In each component:
fault_settings.py faulty_machines.py    the faults that it is told, and those of a fleet's nodes
hooks.py faulty_host.py faulty_net.py   a disk, a clock and a network that can fail
socket_filter.py shaping.py             drop packets, and add latency

Beside the nodes:
pods/ inspection/                       inject faults into pods, and observe pods
"""
