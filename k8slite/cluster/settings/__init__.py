"""What a user asks for: the options of a cluster, and the spec that they form.

To add an option, declare it in up_options.py. `k8slite.cluster.options` reads flags and files.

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
"""
