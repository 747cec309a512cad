"""Resolves targets such as `raft-leader` or `lease:default/my-operator` in a running cluster."""

from __future__ import annotations

import math
import platform
import random
import re
from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING, Any, Final, TypeVar

import attrs
import trio

from k8slite.cloud import disks
from k8slite.cluster.components.context import Context
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.host.capabilities import what_containers_lack
from k8slite.cluster.host.user_namespace import is_machines_root
from k8slite.cluster.nodes.machines import zone_of
from k8slite.cluster.nodes.system_pods import pods_of
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.settings.spec import CONTROL_ROLES, LEADERS, ClusterSpec, Component
from k8slite.cluster.state.layout import find as find_cluster
from k8slite.lab.faults import pods
from k8slite.lab.faults.effects import (
    ApiDisturbance,
    ClockOffset,
    DiskLoss,
    DiskPreparation,
    DiskState,
    Killed,
    LinkState,
    Resets,
)
from k8slite.lab.faults.file_changes import FileChange
from k8slite.lab.faults.kinds.calls import awaited_moment
from k8slite.lab.faults.kinds.processes import ONLY_SIMULATED
from k8slite.lab.faults.pod_faults import Pressure
from k8slite.lab.faults.points import Traced
from k8slite.lab.faults.values import Fault, Platform, Resolved, resolve
from k8slite.lab.injection.processes.active import SupervisorView
from k8slite.lab.injection.processes.fake_nodes import FLEET, fleet_kubelets
from k8slite.lab.injection.processes.fault_settings import SetFaults
from k8slite.lab.injection.processes.faulty_host import FaultyHost
from k8slite.lab.injection.processes.holders import (
    find_holders,
    why_not_observed,
    with_holder_nodes,
)
from k8slite.lab.targets.apps import AppPods
from k8slite.lab.targets.notation import (
    LeaseHolder,
    Named,
    Role,
    Target,
    Zone,
    held_address,
    parse_target,
    parts_of,
)
from k8slite.lab.targets.pods import PodInfo, Pods
from k8slite.lab.targets.resolution import Hit, NoTarget, NotNow, Process, Snapshot, resolve_target
from raftkv.base.linux.host import OsHost

if TYPE_CHECKING:
    from k8slite.client.client import Client

T = TypeVar("T")

LOOK_AGAIN_SECONDS: Final = 0.1
PATIENCE_SECONDS: Final = 5.0
"""How long a target may take to appear, such as a leader during an election."""
TAKEOVER_SECONDS: Final = 20.0
"""The same for the holder of an address, which may have to wait for a Lease to expire."""


def why_not(fault: Fault, spec: ClusterSpec) -> str:
    """Why a real cluster can never have this fault; "" if it depends on its targets."""
    reason = fault.why_not(Platform("processes", spec.raft_members))
    for address in filter(None, map(held_address, fault.targets())):
        reason = reason or why_not_observed(address, spec)
    if not pods.hits_pods(fault):
        reason = reason or _lack_of_hooks(fault, any(map(_is_control_plane, fault.targets())), spec)
    if not reason and (reason := pods.why_not(fault, spec.runtime, spec.control_planes)):
        needs_containers = not pods.why_not(fault, "oci", spec.control_planes)
        if needs_containers:
            reason += what_containers_lack(spec.runtime, find_cluster(spec.name).root)
    return reason or _lack_of_machine(fault, is_machines_root() and not spec.user_namespace)


def _is_control_plane(target: Target) -> bool:
    roles = (*CONTROL_ROLES, "control-plane")
    return isinstance(target, Zone) or (isinstance(target, Named | Role) and target.role in roles)


def _lack_of_hooks(fault: Fault, hits_control_plane: bool, spec: ClusterSpec) -> str:
    """Explain why the control plane's programs cannot have a fault that acts from inside them."""
    effect = fault.effect
    why_not_here = distribution_of(spec).why_not
    if isinstance(effect, ApiDisturbance):
        return why_not_here(fault.kind)
    if at := awaited_moment(fault):
        return why_not_here(f"{fault.kind} {at}")
    only_drops = isinstance(effect, LinkState) and effect == LinkState(loss=effect.loss)
    if _only_delays_store(fault):
        return ""
    is_internal = isinstance(effect, LinkState | Resets | DiskState | DiskLoss | ClockOffset)
    if hits_control_plane and is_internal and not only_drops:
        return why_not_here(f"{fault.kind} of control plane components")
    return ""


def _only_delays_store(fault: Fault) -> bool:
    """Whether a fault is a delay that the monitors of etcd's members can apply."""
    effect = fault.effect
    if not isinstance(effect, LinkState) or effect.loss or effect.rate < math.inf:
        return False
    parts = [part for target in fault.targets() for part in parts_of(target)]
    return all(isinstance(part, Named | Role) and part.role == "raftkv" for part in parts)


def _lack_of_machine(fault: Fault, is_root: bool) -> str:
    is_traced = pods.needs_x86_64(fault) or pods.traces_calls(fault)
    if is_traced and platform.machine() not in ("x86_64", "aarch64"):
        return f"tracing pods needs the architecture x86_64 or aarch64, not {platform.machine()}"
    if pods.needs_cgroups(fault) and not is_root:
        return "stress needs root, to join the cgroups of containers: run k8slite as root"
    if not pods.needs_disks(fault):
        return ""
    words = f"{fault.kind} of {'pods' if fault.aims_at_pods else 'nodes'} needs"
    if not is_root:
        return f"{words} root, to mount a disk for each volume: run k8slite as root"
    return f"{words} {lack}" if (lack := disks.missing()) else ""


async def aim(cluster: SupervisorView, fault: Fault, seed: int) -> Resolved:
    """Decide what a fault hits now. Raises NoTarget."""

    if not fault.targets():
        return Resolved(fault)
    if named := next((each for each in fault.targets() if isinstance(each, AppPods)), None):
        raise NoTarget(f"{named} needs a scenario with `apps`: here, write pod:NAMESPACE/NAME")
    needs_names = pods.acts_outside_pods(fault)

    def decide(snapshot: Snapshot) -> Resolved:
        placed = with_holder_nodes(fault, snapshot)
        if needs_names:
            return resolve(placed, snapshot, random.Random(seed))
        if any(isinstance(each, Pods | LeaseHolder) for each in fault.targets()):
            pinned = _pin(placed, snapshot, random.Random(seed))
            if any(isinstance(each, Pods) for each in pinned.fault.targets()):
                return pinned
        return _check(resolve(fault, snapshot, random.Random(seed)), cluster)

    return await _patiently(cluster, fault.targets(), decide, with_pods=needs_names)


async def find(cluster: SupervisorView, target: Target) -> Hit:
    """Resolve a target against the cluster's current state. Raises NoTarget."""
    rng = random.Random()
    return await _patiently(cluster, [*parts_of(target)], lambda s: resolve_target(target, s, rng))


async def _patiently(
    cluster: SupervisorView,
    targets: Collection[Target],
    decide: Callable[[Snapshot], T],
    *,
    with_pods: bool = False,
) -> T:
    """Retry `decide` on fresh snapshots until the targets exist.

    With `with_pods`, pod targets are resolved here too.
    """
    listed = (LeaseHolder, Pods) if with_pods else LeaseHolder
    addresses = sorted(set(map(held_address, targets)) - {""})
    deadline = trio.current_time() + (TAKEOVER_SECONDS if addresses else PATIENCE_SECONDS)
    while True:
        try:
            snapshot = Snapshot(await observe_processes(cluster, cluster.children.values()))
            if any(isinstance(each, listed) for each in targets):
                snapshot = await _with_leases(cluster, snapshot, targets)
            holders = {address: await find_holders(cluster, address) for address in addresses}
            return decide(attrs.evolve(snapshot, address_holders=holders))
        except NotNow:
            if trio.current_time() >= deadline:
                raise
        await trio.sleep(LOOK_AGAIN_SECONDS)


async def observe_processes(
    cluster: SupervisorView, components: Iterable[SupervisedProcess]
) -> tuple[Process, ...]:
    """Describe components for a snapshot. Those that can lead are asked whether they do."""
    statuses: dict[SupervisedProcess, dict[str, Any]] = {child: {} for child in components}

    async def ask(child: SupervisedProcess) -> None:
        statuses[child] = await child.status()

    async with trio.open_nursery() as nursery:
        for child in statuses:
            if child.component.role in LEADERS.values():
                nursery.start_soon(ask, child)
    spec = cluster.spec
    plane_nodes = {plane: spec.node_name(node) for plane, node in spec.plane_nodes.items()}
    processes = [
        Process(
            name=child.name,
            role=child.component.role,
            node=child.component.node,
            zone="" if child.name == FLEET else _zone_of(spec, child.component),
            running=child.state == "running",
            leading=bool(status.get("leading") or status.get("role") == "leader"),
            term=status.get("term") or status.get("transitions") or 0,
            plane_node="" if child.component.node else plane_nodes.get(child.component.number, ""),
        )
        for child, status in statuses.items()
    ]
    for fleet in [child for child in statuses if child.name == FLEET]:
        faults = fleet.settings.nodes if isinstance(fleet.settings, SetFaults) else {}
        processes += fleet_kubelets(cluster.spec, faults, fleet.state == "running")
    return tuple(processes)


def _zone_of(spec: ClusterSpec, component: Component) -> str:
    own_node = None if component.node else spec.plane_nodes.get(component.number)
    return zone_of(spec, own_node or component.number)


def admin_context(cluster: SupervisorView) -> Context:
    """The context for clients of the API and the store that no fault affects."""
    host = FaultyHost("k8slite")
    return Context(Component("apiserver", 1), cluster.spec, cluster.place, cluster.layout, host)


def api_client(cluster: SupervisorView) -> Client:
    """A new client of the API that no fault affects."""
    from k8slite.client.client import Client
    from k8slite.client.kubeconfig import read_kubeconfig

    config = read_kubeconfig(cluster.layout.kubeconfig)
    if cluster.spec.endpoint:
        config = attrs.evolve(config, endpoints=(cluster.place.api,))
    return Client(config, OsHost("chaos"))


async def _with_leases(
    cluster: SupervisorView, snapshot: Snapshot, targets: Collection[Target]
) -> Snapshot:
    from k8slite.api.kinds import LEASES, PODS
    from k8slite.client.client import open_client
    from k8slite.client.errors import REQUEST_ERRORS

    context = admin_context(cluster)
    config = context.admin_client()
    namespaces = {each.namespace for each in targets if isinstance(each, LeaseHolder)}
    try:
        with trio.fail_after(PATIENCE_SECONDS):
            async with open_client(config, context.host) as client:
                lists = [await client.list(LEASES, namespace) for namespace in sorted(namespaces)]
                listed = (await client.list(PODS)).items
    except (*REQUEST_ERRORS, trio.TooSlowError) as error:
        raise NotNow(
            f"cannot read Leases and pods: {str(error) or 'the API does not answer'}"
        ) from error
    holders = {
        "{namespace}/{name}".format_map(lease["metadata"]): spec.get("holderIdentity") or ""
        for found in lists
        for lease in found.items
        for spec in [lease.get("spec") or {}]
    }
    return attrs.evolve(snapshot, holders=holders, pods=PodInfo.all_of(listed))


def _pin(fault: Fault, snapshot: Snapshot, rng: random.Random) -> Resolved:
    """Replace all targets but pods by plain names, for the process that selects the pods."""
    choices: dict[str, tuple[str, ...]] = {}
    nodes = {each.node for each in snapshot.processes}
    named = {node: f"host:{node}" for node in nodes if not re.fullmatch(r"node-\d+", node)}

    def pinned(end: Target) -> Target:
        parts: list[Any] = []
        for part in parts_of(end):
            if isinstance(part, Pods):
                parts.append(part)
                continue
            names = resolve_target(part, snapshot, rng).names
            parts += [f"pod:{name}" if "/" in name else named.get(name, name) for name in names]
            if names != (str(part),):
                choices[str(part)] = names
        return parse_target(parts)

    return Resolved(fault.retargeted(pinned), choices=tuple(choices.items()))


def _check(resolved: Resolved, cluster: SupervisorView) -> Resolved:
    """Drop the targets that this cluster cannot break. Raises NoTarget if none remain."""
    hit, effect = resolved.hit, resolved.fault.effect
    hits_control_plane = any(each.role in CONTROL_ROLES for each in hit.processes)
    if reason := _lack_of_hooks(resolved.fault, hits_control_plane, cluster.spec):
        raise NoTarget(reason)  # a Lease has led to a component
    if isinstance(effect, DiskPreparation) and not (hit.nodes and cluster.spec.isolated_nodes):
        raise NoTarget(f"prepare-disks hits only pods and isolated nodes, not {hit.names[0]}")
    if isinstance(effect, FileChange | Pressure | Traced):
        raise NoTarget(f"{resolved.fault.kind} hits only pods, not {hit.names[0]}")
    if isinstance(effect, Killed) and effect.power:  # a Lease may have led to a component
        planes = {process.control_plane for process in hit.processes if process.role == "apiserver"}
        for process in hit.processes:
            if process.node not in hit.nodes and process.control_plane not in planes:
                raise NoTarget(ONLY_SIMULATED.format(process.name))
    if isinstance(effect, DiskState) and cluster.spec.runtime == "fake":
        without = set(hit.nodes)
        why = f"{hit.names[0]} has no disk of its own with --runtime fake: use a store member"
    elif not resolved.flows:
        without = cluster.deleted
        why = f"the machine is deleted: k8slite cloud restore {hit.processes[0].node}"
    else:
        return resolved
    processes = tuple(each for each in hit.processes if each.node not in without)
    if not processes:
        raise NoTarget(why)
    nodes = tuple(node for node in hit.nodes if node not in without)
    return attrs.evolve(resolved, hit=Hit(processes, nodes))


def limits_of(resolved: Resolved, spec: ClusterSpec) -> list[str]:
    """Messages for the user about differences from real machines."""
    notes = [*_spared_control_planes(resolved, spec), *_limits_on_nodes(resolved, spec)]
    effect = resolved.fault.effect
    has_member = any(process.role == "raftkv" for process in resolved.hit.processes)
    if isinstance(effect, Killed) and effect.power and has_member:
        notes.append("the store member keeps its unsynced writes: only a simulation discards them")
    return notes


def _spared_control_planes(resolved: Resolved, spec: ClusterSpec) -> list[str]:
    """Build a note for each control plane that keeps running although the fault hit its node.

    In kind, a control plane runs inside its node. Here it is only displayed as part of the node.
    """
    shown = pods_of(spec)
    notes = []
    for number in spec.plane_numbers:
        server = f"apiserver-{number}"
        node, _ = shown.get(server, ("", ""))
        if node in resolved.hit.nodes and server not in resolved.hit.components:
            notes.append(
                f"the control plane of {node} still runs, since it is no part of the node here; "
                f"to hit it too, use the target {node},control-plane-{number}"
            )
    return notes


def _limits_on_nodes(resolved: Resolved, spec: ClusterSpec) -> list[str]:
    effect = resolved.fault.effect
    if not (resolved.hit.nodes or resolved.peers.nodes):
        return []
    if isinstance(effect, Resets) and spec.has_fleet:
        return ["these fake nodes share their connections: to reset those, use the target fleet-1"]
    if isinstance(effect, DiskState):
        return ["only the kubelet sees a full disk; pods can still write"]
    if isinstance(effect, ClockOffset):
        return ["only the clocks of the node's kubelet and proxy are skewed, not those of pods"]
    if resolved.flows and not spec.bridged:
        return ["pods are processes here and use this machine's network: they are not affected"]
    if isinstance(effect, Resets) or (isinstance(effect, LinkState) and not effect.loss):
        return ["only the connections of the node's kubelet and proxy are affected, not of pods"]
    return []
