"""A cluster of processes on one machine: the implementation of `k8slite up`, `stop` and `down`.

What a cluster is:
up_options.py option_types.py       the options of `up`, each declared once (pure)
store_backends.py                   the stores that `--store` can select, and their traits
spec.py place.py                    the requested cluster, and the ports and addresses that it got
                                    (pure)
node_settings.py node_numbers.py ports.py address_ranges.py
                                    parts of the spec (pure)
timings.py protections.py           the timings and protections of each kind of cluster (pure)
options/                            turns flags and config files into a spec
layout.py lock.py trash.py          the cluster's directory, its lock, and its deleted data
running_code.py config_files.py     the code and the config files that it was started with
identity/ host/                     certificates and kubeconfig; what is possible on this machine
messages.py requests.py control.py  typed messages, and the control socket that carries them

Its components:
context.py tuning.py                what a component gets, and its timings
control_plane.py monitoring.py      open the control plane's components, and their metrics ports
store/ etcd.py                      raftkv's members and disaster recovery; an external etcd
nodes/                              the components of nodes
distribution.py upstream/           choose between our control plane and the real programs
health/                             judges the status of a cluster
creation_log.py pod_audit.py        the audit logs that chaos tests read

Its processes:
processes/ forked/                  the zygote, and the main function of what is forked from it
supervision/                        the supervisor, which keeps the components running
balancer.py publishing.py relaying.py
                                    its health checks, published ports and TCP relays
launcher/                           starts, stops and cleans up a cluster, for commands
janitor.py disk_janitor.py          clean up after a killed command or supervisor
backup/ changes/ export.py          backup and restore; scale, restart and repair; bug reports

`k8slite.programs` has the entry points of the supervisor and the zygote.
"""
