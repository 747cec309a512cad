"""Makes the nodes of a fleet targets of faults, although they share one process. Pure.

Each node appears as the component `kubelet-N`. Its state is computed from the active faults, and
the fleet's process carries that out (`faulty_machines.py`).
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from k8slite.cluster.nodes.machines import zone_of
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.lab.faults.effects import ClockOffset, Killed, LinkState, Paused, ShutDown
from k8slite.lab.faults.states import clock_offset, link_state
from k8slite.lab.faults.values import Resolved
from k8slite.lab.injection.processes.addresses import is_node
from k8slite.lab.injection.processes.fault_settings import NodeFaults
from k8slite.lab.targets.resolution import OTHERS, Process

FLEET: Final = "fleet-1"


def fleet_kubelets(
    spec: ClusterSpec, faults: Mapping[str, NodeFaults], is_running: bool
) -> Iterator[Process]:
    """Describe the kubelet of each node. `is_running` is about the fleet's process."""
    for number in spec.node_numbers:
        node = spec.node_name(number)
        own = faults.get(node, NodeFaults())
        runs = is_running and not (own.is_dead or own.is_paused)
        yield Process(f"kubelet-{number}", "kubelet", node, zone_of(spec, number), running=runs)


def names_single_nodes(fault: Resolved) -> bool:
    """Whether a network fault in a cluster with a fleet applies to its nodes one by one.

    Such a fault spares the connections that all nodes share.
    """
    ends = {host for flow in fault.flows for host in (*flow.sources, *flow.destinations)}
    return FLEET not in ends and any(map(is_node, ends - {*OTHERS}))


def node_faults(active: Sequence[Resolved], spec: ClusterSpec) -> dict[str, NodeFaults]:
    """Compute the state of each node that has a fault."""
    dead = _hit_by(active, Killed, ShutDown)
    paused = _hit_by(active, Paused)
    on_links = [fault for fault in active if names_single_nodes(fault)]
    servers = _useful_servers(active, spec)
    found = {}
    for number in spec.node_numbers:
        node = spec.node_name(number)
        kubelet = f"kubelet-{number}"
        turn = (number - 1) % len(servers)  # as in `Context.client`
        out, back = _link_to_api(on_links, node, [*servers[turn:], *servers[:turn]])
        faults = NodeFaults(
            is_dead=kubelet in dead,
            is_paused=kubelet in paused,
            clock_offset=clock_offset(active, kubelet),
            to_api=_shape(out),
            from_api=_shape(back),
        )
        if faults != NodeFaults():
            found[node] = faults
    return found


def evidence_keys(fault: Resolved, spec: ClusterSpec) -> list[str]:
    """List the counters of `FaultyMachines` that a fault can have raised."""
    nodes = [process.node for process in fault.hit.processes if process.node]
    match fault.fault.effect:
        case Killed() | ShutDown():
            event = "stopped"
        case Paused():
            event = "paused"
        case ClockOffset():
            event = "skewed"
        case LinkState(loss=loss) if names_single_nodes(fault):
            event = "lost" if loss else "shaped"
            servers = _servers(spec)
            nodes = [
                node
                for node in map(spec.node_name, spec.node_numbers)
                if any(fault.carries(node, s) or fault.carries(s, node) for s in servers)
            ]
        case _:
            return []
    return [f"{node} {event}" for node in nodes]


def _hit_by(active: Sequence[Resolved], *effects: type) -> set[str]:
    faults = [fault for fault in active if isinstance(fault.fault.effect, effects)]
    return {component for fault in faults for component in fault.hit.components}


def _servers(spec: ClusterSpec) -> list[str]:
    return [f"apiserver-{number}" for number in spec.plane_numbers]


def _is_cut(active: Sequence[Resolved], one: str, other: str) -> bool:
    losses = link_state(active, one, other).loss, link_state(active, other, one).loss
    return one != other and max(losses) >= 1


def _useful_servers(active: Sequence[Resolved], spec: ClusterSpec) -> list[str]:
    """List the API servers that can serve the fleet, or all of them if none can.

    A node that reaches only other servers must count as cut off: the fleet's shared connections
    would carry its requests to a server that works.
    """
    members = [f"raftkv-{number}" for number in spec.member_numbers]
    in_majority = [
        member
        for member in members
        if sum(not _is_cut(active, member, other) for other in members) > len(members) // 2
    ]
    shared = [fault for fault in active if not names_single_nodes(fault)]
    useful = [
        server
        for server in _servers(spec)
        if not _is_cut(shared, FLEET, server)
        and (not members or any(not _is_cut(active, server, member) for member in in_majority))
    ]
    return useful or _servers(spec)


def _link_to_api(
    active: Sequence[Resolved], node: str, servers: Sequence[str]
) -> tuple[LinkState, LinkState]:
    """Return both directions of the link to the first server that a node reaches."""
    server = next((one for one in servers if not _is_cut(active, node, one)), servers[0])
    return link_state(active, node, server), link_state(active, server, node)


def _shape(state: LinkState) -> tuple[float, ...]:
    if state == LinkState():
        return ()
    return state.delay, state.jitter, state.rate if state.rate < math.inf else 0.0, state.loss
