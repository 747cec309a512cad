"""The cloud controller manager, with a local cloud that consists of this machine.

provider.py   the interface for load balancers; the local cloud assigns addresses from a pool (pure)
service.py    the service controller: gives addresses to Services of type LoadBalancer
machines.py   the interface for machines and routes; the local cloud is a file
nodes.py      sets zone, type and addresses of nodes, makes routes, deletes nodes without machine
volumes.py    the local cloud's volumes, for the provisioner and snapshots of the controller manager

The nodes themselves serve these addresses: `k8slite.network.announce` as root, otherwise the proxy
in user space.
"""
