"""A cluster of processes on one machine: the implementation of `k8slite up`, `stop` and `down`.

What a cluster is:
settings/                   what the user asks for: the options of `up`, and the spec
options/                    turns flags and config files into a spec
state/ trash.py             what is on disk: the cluster's directory, and its deleted data
identity/ host/             certificates and kubeconfig; what is possible on this machine
control_socket/             how commands talk to the supervisor

Its components:
components/                 what every component gets when it is opened
control_plane.py            opens the control plane's components
store/                      raftkv's members and disaster recovery; an external etcd
runbooks/                   the steps that change a control plane, to be made and printed
nodes/                      the components of nodes
distribution.py upstream/   choose between our control plane and the real programs
egress/                     keeps the cluster of a test from reaching other machines
health/                     judges the status of a cluster

Its processes:
processes/ forked/          the zygote, and the main function of what is forked from it
supervision/                the supervisor, which keeps the components running
forwarding/                 its published ports, health checks and TCP relays
launcher/                   starts, stops and cleans up a cluster, for commands
backup/ changes/ export.py  backup and restore; scale, restart and repair; bug reports

`k8slite.programs` has the entry points of the supervisor and the zygote.
"""
