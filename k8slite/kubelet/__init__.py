"""The kubelet: runs the pods of one node, and reports their status.

kubelet.py config.py context.py   the kubelet, its configuration, and what its workers share
fleet.py fleet_machine.py         many fake nodes in one process, and the machine of each

One pod:
worker.py workers.py              the actor that manages a pod, and the set of them; start here
plan.py status.py pods.py         decide the next action, compute the status, and read specs (pure)
status_manager.py                 writes statuses to the API
syncs.py restarts.py problem.py   periodic work, restarts of all containers, and set-up errors
containers/ inputs/ probes/       start and stop containers, build their environment, and probe them
volumes/ network.py               volumes, and loopback addresses

The node:
node/                             the Node object, its heartbeats, and pod admission
host/                             what hostPath volumes, hostPID pods and CNI plugins see
runtime/ images/ image_garbage.py
                                  container runtimes, images, and removal of unused images
eviction/ eviction_thresholds.py  evict pods when resources run short
serving/ stats/ metrics.py        the HTTPS server, resource usage, and metrics
node_plugins.py plugins/ devices/ drivers.py driver_api.py
                                  device plugins, and CSI and DRA drivers
paths.py ids.py cleanup.py        its directory, the available user IDs, and removal of everything
"""
