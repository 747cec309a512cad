"""What a user asks for: the options of a cluster, and the spec that they form.

`k8slite.cluster.options` reads flags and files.

up_options.py option_types.py       the options of `up`, each declared once, and their types
spec.py place.py                    the requested cluster, and the ports and addresses that it got
endpoint.py                         the rules of --control-plane-endpoint
egress.py                           the values of --allow-egress
node_settings.py node_numbers.py    the settings of single nodes in a config file
mounts.py                           the machine's files that `--mount` shares with all nodes
ports.py address_ranges.py          published ports; the ranges of nodes, pods and Services
store_backends.py                   the stores that `--store` can select, and their traits
cluster_kind.py                     the choice between a realistic and a fast cluster
timings.py protections.py           the timings and protections of each kind of cluster

To add an option (`git grep cert_sans` shows a complete example):

1. Add a field to `UpOptions`. This declares the flag, the config file's field and the stored
   setting. Existing clusters get the field's default. Its `use` says what else accepts the option,
   such as the suites or an existing cluster.
2. If the value needs more validation than its type gives, add that in `cluster/options`: ports,
   mounts and lists in `settling.py`, and the whole `ClusterSpec` in `reading.py`.
3. Read the value from the `ClusterSpec`. If a running cluster can change it, restart the
   components that read it, in `_configure` of `cluster/supervision/changes.py`.
4. If kind users set it with a kubeadm patch, translate that in `cluster/options/kind/kubeadm.py`.
5. Run `make docs`.
"""
