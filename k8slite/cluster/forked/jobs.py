"""Short jobs that run in a forked process of their own, since they need the modules of components.

Synchronous. Each job can be repeated after it was interrupted.
"""

from __future__ import annotations

import contextlib
import logging
import os
import signal
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.changes import jobs as changes
from k8slite.cluster.context import Context
from k8slite.cluster.layout import Layout
from k8slite.cluster.spec import ClusterSpec, Component, Place
from k8slite.lab.injection.processes.faulty_host import FaultyHost

__all__ = ["JOBS"]

log = logging.getLogger(__name__)

BACKLOG: Final = 1024


def _etcd(arguments: dict[str, Any]) -> dict[str, Any]:
    """Check that the objects in etcd belong to this cluster, or that there are none."""
    from k8slite.cluster.etcd import claim_objects

    claim_objects(ClusterSpec.from_json(arguments["spec"]), Layout(Path(arguments["root"])))
    return {}


def _network(arguments: dict[str, Any]) -> dict[str, Any]:
    """Create the switch and nodes again. Returns the names of their network namespaces.

    `port`, for a user namespace: open a listening socket at the host's address and send it to the
    supervisor.
    """
    from k8slite.network import namespaces, topology
    from k8slite.network.addresses import namespace_name
    from k8slite.network.egress import egress_unavailable_reason, open_way_out
    from k8slite.network.firewall import check_host_is_reached
    from k8slite.network.netns_thread import HERE, NetnsThread

    cluster, machine = arguments["cluster"], ""
    outside: NetnsThread | None = None
    if arguments["port"]:
        outside = None if egress_unavailable_reason() else NetnsThread(HERE)
        namespaces.leave()  # new namespaces belong to ours, to which we return
    topology.delete_cluster(cluster)  # from an interrupted attempt
    if arguments["port"]:
        machine = namespaces.keep_own(namespace_name(cluster, "machine"))
    switch = topology.create_switch(cluster, arguments["subnet"])
    pods, services = arguments["cluster_cidr"], arguments["service_cidrs"]
    inner = [cidr for cidr in (*pods.split(","), *services) if ":" not in cidr]
    try:
        if outside is not None:
            open_way_out(machine, inner, outside)
        elif not egress_unavailable_reason():
            switch = topology.connect_switch(switch, inner)
    except OSError as error:  # the cluster works without it
        log.warning("pods do not reach other machines: %s", error)
    if arguments["port"]:
        with socket.create_server((switch.host_address, arguments["port"]), backlog=BACKLOG) as api:
            (asker,) = arguments["descriptors"]
            with socket.socket(fileno=asker) as channel:
                socket.send_fds(channel, [b"0"], [api.fileno()])
    nodes: list[topology.NodeNetwork] = []
    for number, pod_cidr in enumerate(arguments["pod_cidrs"], 1):
        node = topology.create_node(
            switch, number, pod_cidr, others=nodes, cluster_cidr=pods, service_cidrs=services
        )
        nodes.append(node)
    if nodes and not arguments["port"]:
        check_host_is_reached(switch, nodes[0].netns, arguments["first_api_port"])
    netns = {f"node-{node.index}": node.netns for node in nodes}
    return {"netns": netns, "machine": machine, "switch": attrs.asdict(switch)}


def _switch(arguments: dict[str, Any]) -> dict[str, Any]:
    """Replace the switch's `rules` unless they are None. `count`: first read their counters."""
    from k8slite.network.topology import saved_switch_rules, set_switch_rules

    saved = saved_switch_rules(arguments["cluster"]) if arguments.get("count") else ""
    if arguments["rules"] is not None:
        set_switch_rules(arguments["cluster"], arguments["rules"])
    return {"saved": "".join(line for line in saved.splitlines(True) if "-j DROP" in line)}


def _ready(arguments: dict[str, Any]) -> dict[str, Any]:
    """Wait until all nodes are ready and pods can be created in the namespace `default`."""
    spec, place = ClusterSpec.from_json(arguments["spec"]), Place.from_json(arguments["place"])
    context = Context(
        Component("apiserver", 1),
        spec,
        place,
        Layout(Path(arguments["root"])),
        FaultyHost("ready"),
    )
    trio.run(_wait_ready, context, arguments["nodes"])
    return {}


async def _wait_ready(context: Context, expected: int) -> None:
    from k8slite.api.kinds import NODES, SERVICE_ACCOUNTS
    from k8slite.api.meta import get_condition
    from k8slite.api.status import ApiError
    from k8slite.client.client import open_client
    from k8slite.client.errors import ClientError
    from k8slite.cluster.health.probe import TAINTS

    # With a selection of controllers, the one that removes these taints may not run.
    taints = () if context.spec.controllers else TAINTS
    told, tell_from = "", trio.current_time() + QUIET_SECONDS
    async with open_client(context.client("admin"), context.host) as client:
        while True:
            try:
                nodes = (await client.list(NODES)).items
                conditions = [(node, get_condition(node, "Ready") or {}) for node in nodes]
                late = [(node, c) for node, c in conditions if c.get("status") != "True"]
                late += [
                    (node, {"message": f"it still has the taint {taint}"})
                    for node, c in conditions
                    if c.get("status") == "True" and (taint := _first_taint(node, taints))
                ]
                if len(nodes) - len(late) >= expected:
                    await client.get(SERVICE_ACCOUNTS, "default", "default")
                    return
                why = f"{len(nodes) - len(late)} of {expected} nodes are ready"
                for node, condition in late[:1]:
                    why += f"; {node['metadata']['name']}: {condition.get('message', 'no status')}"
            except (ApiError, ClientError) as error:
                why = str(error)
            if why != told and trio.current_time() >= tell_from:
                log.warning("%s", told := why)  # `up` shows it: see waiting.py
            # Listing thousands of nodes is expensive for the API server, so poll less often.
            await trio.sleep(READY_POLL_SECONDS * max(1.0, context.spec.nodes / 100))


def _first_taint(node: dict[str, Any], keys: tuple[str, ...]) -> str:
    present = (taint["key"] for taint in node.get("spec", {}).get("taints") or ())
    return next((key for key in present if key in keys), "")


READY_POLL_SECONDS: Final = 0.05
QUIET_SECONDS: Final = 3.0
"""Until then it is normal that nodes are not ready."""


def _clean(arguments: dict[str, Any]) -> dict[str, Any]:
    """Remove pods, mounts, cgroups and network of a cluster whose components have ended."""
    from k8slite.cluster.launcher.cleanup import clean_network, clean_nodes

    layout = Layout(Path(arguments["root"]))
    clean_nodes(layout)
    clean_network(layout.network(arguments["cluster"]))
    return {}


def _pod_faults(arguments: dict[str, Any]) -> dict[str, Any]:
    """Inject the faults of pods. Unlike other jobs, this one runs until it is killed."""
    from k8slite.lab.injection.processes.pods.injector import run_injector

    spec, place = ClusterSpec.from_json(arguments["spec"]), Place.from_json(arguments["place"])
    # In a user namespace, jobs reach the API servers at the same addresses as nodes do.
    component = Component("kubelet" if spec.bridged else "apiserver", 1)
    layout, host = Layout(Path(arguments["root"])), FaultyHost("pod-faults")
    trio.run(run_injector, Context(component, spec, place, layout, host))
    return {}


def _node_pods(arguments: dict[str, Any]) -> dict[str, Any]:
    """Kill, pause or resume the pods of a node, together with its machine."""
    from k8slite.kubelet.cleanup import cleanup, processes_of
    from k8slite.lab.injection.processes.pods.channel import stopped_processes

    layout = Layout(Path(arguments["root"]))
    root = layout.node(arguments["node"])
    if arguments["action"] == "kill":
        cleanup(root)
        return {}
    number = signal.SIGSTOP if arguments["action"] == "pause" else signal.SIGCONT
    still_paused = stopped_processes(layout)  # by faults of their own
    for pid in (each for each in processes_of(root) if each not in still_paused):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
    return {}


JOBS: Final[dict[str, Callable[[dict[str, Any]], dict[str, Any]]]] = {
    "etcd": _etcd,
    "network": _network,
    "switch": _switch,
    "ready": _ready,
    "clean": _clean,
    "node-pods": _node_pods,
    "pod-faults": _pod_faults,
    **changes.JOBS,
}
