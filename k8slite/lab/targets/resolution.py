"""Resolves targets against a snapshot of a cluster. Pure.

A host is what has a network address: a control plane component, a node with everything on it, or a
simulated program. Pods are named NAMESPACE/NAME.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

import attrs

from k8slite.grammar.fields import unknown
from k8slite.lab.targets.notation import (
    CONTROL_ROLES,
    Holder,
    Host,
    LeaseHolder,
    Named,
    Role,
    Several,
    Target,
    Zone,
)
from k8slite.lab.targets.pods import PodInfo, Pods, select_pods

OTHERS: Final = ("*",)
"""The end of a flow that stands for every host that is not at its other end."""
NAMES_MAX: Final = 20


class NoTarget(Exception):
    """The cluster has no such target, or it cannot have this fault. The message is for the user."""


class NotNow(NoTarget):
    """The target does not exist at this moment, as between two leaders. It may help to wait."""


@attrs.frozen
class Process:
    """A component, such as `raftkv-1` or `kubelet-2`, or a simulated program (role "host")."""

    name: str
    role: str
    node: str = ""
    zone: str = ""
    running: bool = True
    """False if it is dead or paused. Such a process is never drawn as a follower or at random."""
    leading: bool = False
    term: int = 0
    """Decides between two that believe to lead."""
    plane_node: str = ""
    """For a control plane component, the node with which it fails, if its control plane has one."""

    @property
    def host(self) -> str:
        return self.node or self.name

    @property
    def control_plane(self) -> str:
        return f"control-plane-{self.name.rpartition('-')[2]}" if self.role in CONTROL_ROLES else ""


@attrs.frozen
class Snapshot:
    """A cluster at one moment. Leases and pods are needed only if a target mentions them."""

    processes: tuple[Process, ...]
    holders: Mapping[str, str] = attrs.field(factory=dict)
    """The holderIdentity of Leases, by NAMESPACE/NAME."""
    pods: tuple[PodInfo, ...] = ()
    address_holders: Mapping[str, Sequence[str]] = attrs.field(factory=dict)
    """The nodes that clients reach at each virtual address."""

    def holder_of(self, address: str) -> str:
        """Return the one node that holds an address. Raises NotNow."""
        nodes = self.address_holders.get(address, ())
        if len(nodes) != 1:
            holders = " and ".join(nodes) + " both hold" if nodes else "no node holds"
            raise NotNow(f"{holders} the address {address} now")
        return nodes[0]


@attrs.frozen
class Hit:
    """The processes, nodes and pods that a target resolves to.

    `nodes` are hit as a whole: their processes are in `processes`, and their pods are affected
    without being listed.
    """

    processes: tuple[Process, ...] = ()
    nodes: tuple[str, ...] = ()
    pods: tuple[str, ...] = ()

    @property
    def hosts(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(process.host for process in self.processes))

    @property
    def components(self) -> tuple[str, ...]:
        return tuple(process.name for process in self.processes)

    @property
    def names(self) -> tuple[str, ...]:
        """Everything that is hit, with a whole node as one name."""
        named = (p.node if p.node in self.nodes else p.name for p in self.processes)
        return (*dict.fromkeys(named), *self.pods)

    @classmethod
    def union(cls, hits: Sequence[Hit]) -> Hit:
        return cls(
            tuple(dict.fromkeys(process for hit in hits for process in hit.processes)),
            tuple(dict.fromkeys(node for hit in hits for node in hit.nodes)),
            tuple(dict.fromkeys(pod for hit in hits for pod in hit.pods)),
        )


@attrs.frozen
class Flow:
    """The packets from some hosts or pods to others. One end can be OTHERS."""

    sources: tuple[str, ...]
    destinations: tuple[str, ...]

    def carries(self, source: str, destination: str) -> bool:
        if self.sources == OTHERS:
            return destination in self.destinations and source not in self.destinations
        if self.destinations == OTHERS:
            return source in self.sources and destination not in self.sources
        return source in self.sources and destination in self.destinations


def flows_without(flows: Iterable[Flow], hosts: Collection[str]) -> tuple[Flow, ...]:
    """Take hosts out of both ends of the flows, and drop the flows that are left with one end."""

    def rest(end: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(host for host in end if host not in hosts)

    narrowed = (Flow(rest(flow.sources), rest(flow.destinations)) for flow in flows)
    return tuple(flow for flow in narrowed if flow.sources and flow.destinations)


def resolve_target(target: Target, snapshot: Snapshot, rng: random.Random) -> Hit:
    """Resolve a target in a snapshot. Raises NoTarget, or NotNow if a retry may succeed."""
    return Resolver(snapshot, rng).find(target)


def known_targets(processes: Sequence[Process]) -> str:
    """A clause that lists the leaders, components, control planes and nodes of a cluster."""
    roles = {process.role for process in processes}
    names = [str(Role(role, "leader")) for role in CONTROL_ROLES if role in roles - {"apiserver"}]
    names += [process.name for process in processes]
    names += [*(p.control_plane for p in processes), *(p.node for p in processes)]
    return f"there are {', '.join(_abridged(filter(None, dict.fromkeys(names))))}"


def _abridged(names: Iterable[str]) -> Iterator[str]:
    """Shorten long runs of numbered names, such as those of a thousand fake nodes."""
    for _, group in itertools.groupby(names, lambda name: name.rpartition("-")[0]):
        run = [*group]
        yield from run if len(run) < NAMES_MAX else [f"{run[0]} to {run[-1]}"]


def between(groups: Sequence[tuple[str, ...]]) -> list[Flow]:
    """The flows from each group to each other one. Raises NoTarget if two overlap."""
    for one, other in itertools.combinations(groups, 2):
        if both := [host for host in one if host in other]:
            raise NoTarget(f"{both[0]} is in two groups of the partition")
    return [Flow(one, other) for one, other in itertools.permutations(groups, 2)]


@attrs.define
class Resolver:
    """Finds targets in one snapshot, and remembers its choices."""

    snapshot: Snapshot
    rng: random.Random
    choices: dict[str, tuple[str, ...]] = attrs.field(factory=dict)
    _drawn: set[str] = attrs.field(factory=set, init=False)
    _plane_nodes: set[str] = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        self._plane_nodes = {process.plane_node for process in self.snapshot.processes}

    def find(self, target: Target, besides: Hit | None = None) -> Hit:
        """Resolve a target. Roles exclude `besides`, so that peers are the other members."""
        if isinstance(target, Several):
            return Hit.union([self.find(each, besides) for each in target.targets])
        if isinstance(target, Named | Host):
            hit = self._named(str(target).removeprefix("host:"))
        else:
            hit = self._chosen(target, besides or Hit())
            self.choices[str(target)] = (*self.choices.get(str(target), ()), *hit.names)
        self._drawn.update(hit.components)
        return hit

    def _chosen(self, target: Role | Zone | LeaseHolder | Pods, besides: Hit) -> Hit:
        if isinstance(target, Role):
            return self._role(target, besides)
        if isinstance(target, Zone):
            return self._zone(target.name)
        if isinstance(target, LeaseHolder):
            return self._holder(target)
        pods = select_pods(target, self.snapshot.pods, self.rng)
        if not pods:
            raise NotNow(f"no running pod matches {target}")
        return Hit(pods=tuple(pod.key for pod in pods))

    def _units(self, role: str) -> dict[str, Hit]:
        """The components of a role, the nodes, or the control planes, by name."""
        members: dict[str, list[Process]] = {}
        for process in self.snapshot.processes:
            name = process.name if process.role == role else ""
            name = {"node": process.node, "control-plane": process.control_plane}.get(role, name)
            if name:
                members.setdefault(name, []).append(process)
        if role == "node":
            return {name: self._machine(of, name) for name, of in members.items()}
        if role == "control-plane":
            return {name: self._machine(of, of[0].plane_node) for name, of in members.items()}
        return {name: Hit(tuple(of)) for name, of in members.items()}

    def _machine(self, processes: Sequence[Process], node: str) -> Hit:
        """Add everything else on the machine: a control plane and its node fail together."""
        if not node:
            return Hit(tuple(processes))
        if node not in self._plane_nodes:
            return Hit(tuple(processes), (node,))
        return Hit(
            tuple(p for p in self.snapshot.processes if node in (p.node, p.plane_node)), (node,)
        )

    def _named(self, name: str) -> Hit:
        role = name.rpartition("-")[0]
        if hit := self._units(role).get(name) or self._units("host").get(name):
            return hit
        # A node with a name of its own answers to that and to its number.
        for node, hit in self._units("node").items():
            if name == node or name.replace("node-", "kubelet-") in hit.components:
                return hit
        raise NoTarget(f"there is no target {name!r}; {known_targets(self.snapshot.processes)}")

    def _role(self, target: Role, besides: Hit) -> Hit:
        units = list(self._units(target.role).values())
        if not units:
            raise NoTarget(f"there is no {target}: this cluster has no {target.role}")
        if isinstance(target, Holder):
            return self._on_node(target, units, self.snapshot.holder_of(target.address))
        leader = _leader(units, "raftkv" if target.role == "control-plane" else target.role)
        if leader is None and target.which in ("leader", "follower", "followers"):
            raise NotNow(f"there is no {target} now: no running {target.role} leads")
        if target.which == "leader":
            return leader or Hit()
        free = [unit for unit in units if not set(unit.hosts) & set(besides.hosts)]
        followers = [unit for unit in free if unit != leader]
        if target.which in ("minority", "majority"):
            self.rng.shuffle(followers)
            order = [*followers, *(unit for unit in free if unit == leader)]
            half = len(units) // 2 + 1
            chosen = (
                order[:half] if target.which == "majority" else order[::-1][: len(units) - half]
            )
            chosen = [unit for unit in units if unit in chosen]
        elif target.which in ("any", "follower"):
            chosen = self._draw(target, free if target.which == "any" else followers)
        elif target.which == "running":
            chosen = [unit for unit in free if _is_running(unit)]
            if free and not chosen:
                raise NotNow(f"there is no {target} now: none is running")
        elif target.which == "all":  # If `besides` has them all, they are each other's peers.
            chosen = free or units
        else:
            chosen = followers or [unit for unit in units if unit != leader]
        if not chosen:
            raise NoTarget(f"there is no {target}: this cluster has {len(units)} {target.role}")
        return Hit.union(chosen)

    def _on_node(self, target: Holder, units: list[Hit], node: str) -> Hit:
        for unit in units:
            if any(node in (process.node, process.plane_node) for process in unit.processes):
                return unit
        raise NoTarget(f"there is no {target}: the holder {node} runs no {target.role}")

    def _draw(self, target: Role, units: list[Hit]) -> list[Hit]:
        """Draw one running unit that this fault does not mention yet. Raises NotNow."""
        units = [unit for unit in units if self._drawn.isdisjoint(unit.components)]
        running = [unit for unit in units if any(process.running for process in unit.processes)]
        if units and not running:
            raise NotNow(f"there is no {target} now: none is running")
        return [self.rng.choice(running)] if running else []

    def _zone(self, name: str) -> Hit:
        processes = self.snapshot.processes
        inside = tuple(p for p in processes if p.zone and name in (p.zone, p.zone.split("-")[-1]))
        if not inside:
            zones = sorted({process.zone for process in processes} - {""})
            raise NoTarget(f"there is no zone {name!r}; there are {', '.join(zones)}")
        return Hit(inside, tuple(dict.fromkeys(p.node for p in inside if p.node)))

    def _holder(self, target: LeaseHolder) -> Hit:
        key, holders = f"{target.namespace}/{target.name}", self.snapshot.holders
        if key not in holders:
            raise NotNow(unknown("Lease", key, holders))
        if not (identity := holders[key]):
            raise NotNow(f"nobody holds the Lease {key} now")
        # A node's Lease is held by its kubelet. Pods in the Lease's namespace come before others.
        found = [
            (p.node if p.role == "kubelet" else p.name, 0, Hit((p,)))
            for p in self.snapshot.processes
        ]
        found += [
            (pod.name, int(pod.namespace == target.namespace), Hit(pods=(pod.key,)))
            for pod in self.snapshot.pods
        ]
        found = [each for each in found if is_identity_of(identity, each[0])]
        if not found:
            raise NotNow(
                f"the Lease {key} is held by {identity!r}, which is no component or running pod"
            )
        return max(found, key=lambda each: (len(each[0]), each[1]))[2]

    def divide(self, shape: str, hit: Hit) -> list[Flow]:
        """The flows that a partition of this shape cuts. The smaller group comes first."""
        planes: dict[str, list[Process]] = {}
        for process in hit.processes:
            planes.setdefault(
                process.plane_node or process.control_plane or process.host, []
            ).append(process)
        units = [*(Hit(tuple(of)) for of in planes.values()), *(Hit(pods=(p,)) for p in hit.pods)]
        least = {"ring": 4, "halves": 2}.get(shape, 3)
        if len(units) < least:
            raise NoTarget(
                f"the shape {shape} needs at least {least} members, but the target has {len(units)}"
            )
        self.rng.shuffle(units)
        leader = None if shape == "halves" else _leader(units, "raftkv")
        units.sort(key=lambda unit: unit != leader)
        ends = [(*unit.hosts, *unit.pods) for unit in units]
        if shape == "ring":
            self.choices["ring"] = _joined(ends)
            return _ring(ends)
        # The middle one is the bridge, or else belongs to the majority.
        half = len(ends) // 2 if shape == "halves" else (len(ends) - 1) // 2
        rest = ends[half + 1 :] if shape == "bridge" else ends[half:]
        if shape == "bridge":
            self.choices["bridge"] = ends[half]
        else:
            self.choices["minority"] = _joined(ends[:half])
        return between([_joined(ends[:half]), _joined(rest)])


def _joined(groups: Iterable[tuple[str, ...]]) -> tuple[str, ...]:
    return tuple(itertools.chain.from_iterable(groups))


def _ring(ends: list[tuple[str, ...]]) -> list[Flow]:
    """Each member reaches as few neighbours on both sides as make a majority with it."""
    count = len(ends)
    reach = (count // 2 + 1) // 2
    return [
        Flow(near, _joined(ends[(at + step) % count] for step in range(reach + 1, count - reach)))
        for at, near in enumerate(ends)
    ]


def _is_running(unit: Hit) -> bool:
    members = [process for process in unit.processes if process.role == "raftkv"]
    return any(process.running for process in members or unit.processes)


def _leader(units: Iterable[Hit], role: str) -> Hit | None:
    """The unit whose process of this role leads in the latest term."""
    leading = [
        (process.term, unit)
        for unit in units
        for process in unit.processes
        if process.role == role and process.leading
    ]
    return max(leading, key=lambda pair: pair[0])[1] if leading else None


def is_identity_of(identity: str, name: str) -> bool:
    """Whether a holder's identity is this host name, with or without a suffix such as a UUID."""
    return identity.startswith(name) and not identity[len(name) : len(name) + 1].isalnum()
