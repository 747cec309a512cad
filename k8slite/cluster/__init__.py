"""A cluster of processes on one machine: the implementation of `k8slite up`, `stop` and `down`.

Each group imports only from the groups before it.

What a cluster is:
spec.py           the requested cluster, and the names and addresses that follow from it (pure)
timings.py        the timings and protections of each kind of cluster (pure)
layout.py         the files of a cluster; which clusters exist
running_code.py   which version of k8slite a running cluster was started with
identity/, host/  certificates and kubeconfig; what is possible on this machine
messages.py       typed messages (pure); requests.py has those of the control socket, control.py

Its components:
context.py        what a component gets, with the hooks by which a program changes it
nodes/, store/    the components of nodes; the ids of the store's members, and disaster recovery
health/           judges the status of a cluster
control_plane.py  opens the components of the control plane
upstream/         the real etcd and Kubernetes programs; distribution.py chooses them or ours

Its processes:
processes/        the zygote from which components are forked, and the supervisor's link to them
launcher/         starts, stops and cleans up a cluster, for commands
backup/, changes/ backup and restore; scale, restart and repair
supervision/      the supervisor, which keeps the components running and answers requests
forked/           the main function of forked processes

`k8slite.programs` has the entry points of the supervisor and the zygote.
"""
