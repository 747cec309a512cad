"""Translates faults that hit pods into `PodFault`s, and says which runtimes can do them. Pure."""

from __future__ import annotations

import itertools
import random
from collections.abc import Sequence
from typing import Final

import attrs

from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.pod_faults import Bucket, Chance, PodFault, Shaping
from k8slite.lab.faults.resolution import NoTarget, Snapshot, resolve
from k8slite.lab.faults.values import (
    Bandwidth,
    Delay,
    Drop,
    FailDns,
    Fault,
    Kill,
    NetworkFault,
    Partition,
    Pause,
)
from k8slite.lab.faults.vocabulary import targets_of
from k8slite.lab.targets.notation import LeaseHolder, Named, Role, Target, Zone, parts_of
from k8slite.lab.targets.pods import PodInfo, Pods

__all__ = ["hits_pods", "translate", "why_not"]

USE_CONTAINERS: Final = "use the runtime oci (`k8slite doctor` says what it needs)"


def hits_pods(fault: Fault) -> bool:
    """Whether a fault names pods, as its target or as peers."""
    return isinstance(fault, ChaosMesh) or any(isinstance(t, Pods) for t in targets_of(fault))


def translate(
    fault: Fault, control_planes: int, pods: Sequence[PodInfo], rng: random.Random
) -> list[PodFault]:
    """The actions that make up a fault whose roles are resolved. Raises NoTarget and NotNow.

    Only the shapes of partitions need `pods` and `rng`.
    """
    if isinstance(fault, ChaosMesh):
        return [fault.manifest.fault]
    if isinstance(fault, Kill):
        return [PodFault(action="fail", pods=_only_pods(fault.target))]
    if isinstance(fault, Pause):
        return [PodFault(action="pause", pods=_only_pods(fault.target))]
    if isinstance(fault, FailDns):
        own = _only_pods(fault.target)
        return [PodFault(action="dns", pods=own, answer=fault.answer, patterns=fault.names)]
    if not isinstance(fault, NetworkFault) or not fault.on_pods:
        raise NoTarget(f"{fault.kind} cannot hit pods")
    base = PodFault(action="network", pods=(), shaping=_shaping(fault))
    if isinstance(fault, Partition) and fault.shape:
        _only_pods(fault.target)
        flows = resolve(fault, Snapshot((), pods=tuple(pods)), rng).flows
        ends = [(Pods(names=flow.sources), Pods(names=flow.destinations)) for flow in flows]
        return [attrs.evolve(base, pods=(one,), peers=(other,)) for one, other in ends]
    if isinstance(fault, Partition) and fault.groups:
        pairs = itertools.combinations(fault.groups, 2)
        return [_between(base, one, other, "both", control_planes) for one, other in pairs]
    return [_between(base, fault.target, fault.peers, fault.direction, control_planes)]


def _shaping(fault: NetworkFault) -> Shaping:
    if isinstance(fault, Delay):
        return Shaping(delay=fault.by, jitter=fault.jitter)
    if isinstance(fault, Bandwidth):
        return Shaping(buckets=(Bucket(fault.rate),))
    return Shaping(loss=Chance(fault.percent / 100 if isinstance(fault, Drop) else 1.0))


def _pods_in(target: Target | None) -> tuple[Pods, ...]:
    return tuple(part for part in parts_of(target) if isinstance(part, Pods))


def _are_pods(target: Target | None) -> bool:
    return target is not None and all(isinstance(p, Pods | LeaseHolder) for p in parts_of(target))


def _only_pods(target: Target) -> tuple[Pods, ...]:
    if not _are_pods(target):
        raise NoTarget(f"{target} mixes pods with other targets: give each a fault of its own")
    return _pods_in(target)


def _between(
    base: PodFault, near: Target, far: Target | None, direction: str, control_planes: int
) -> PodFault:
    """The fault of the traffic between two ends, of which one must consist of pods."""
    outgoing, incoming = direction != "from", direction != "to"
    if far is not None and _are_pods(far) and not _are_pods(near):
        near, far, outgoing, incoming = far, near, incoming, outgoing
    if not _are_pods(near):
        raise NoTarget("one end must be only pods: give the other targets a fault of their own")
    others = [part for part in parts_of(far) if not isinstance(part, Pods | LeaseHolder)]
    nodes = tuple(str(part) for part in others if _is_node(part))
    control = [part for part in others if not _is_node(part)]
    if control and not _are_all_api_servers(control, control_planes):
        raise NoTarget(
            "of the control plane, pods reach only the address that all API servers share: "
            f"use apiserver-all instead of {control[0]}"
        )
    return attrs.evolve(
        base,
        pods=_pods_in(near),
        peers=(*_pods_in(far), *([Pods(nodes=nodes)] if nodes else [])),
        hosts=(*nodes, *(["apiserver"] if control else [])),
        outgoing=outgoing,
        incoming=incoming,
    )


def _is_node(target: Target) -> bool:
    return isinstance(target, Named | Role) and target.role == "node"


def _are_all_api_servers(targets: Sequence[Target], control_planes: int) -> bool:
    roles = ("apiserver", "control-plane")
    numbers = {each.number for each in targets if isinstance(each, Named) and each.role in roles}
    return len(numbers) >= control_planes or any(Role(role, "all") in targets for role in roles)


def why_not(fault: Fault, runtime: str, control_planes: int = 1) -> str:
    """Why a cluster of real processes cannot do this fault of pods, with the remedy; "" if it can.

    `runtime` is oci, cri, process or fake.
    """
    if not hits_pods(fault) and not isinstance(fault, FailDns):
        return ""
    if zone := next((each for each in targets_of(fault) if isinstance(each, Zone)), None):
        return f"a fault of pods cannot name {zone}: name the zone's nodes instead"
    if isinstance(fault, Partition) and fault.shape:  # its pods are not known yet
        fault = Partition(target=fault.target, peers=fault.target)
    name = fault.manifest.name if isinstance(fault, ChaosMesh) else f"{fault.kind} of pods"
    try:
        parts = translate(fault, control_planes, (), random.Random(0))
    except NoTarget as error:
        return str(error)
    for part in parts:
        if runtime == "fake" and part.action != "delete" and not isinstance(fault, Kill):
            return (
                f"{name} is not possible on fake nodes, whose pods have no processes and no "
                f"network: {USE_CONTAINERS}, or kill the pods"
            )
        if runtime == "process" and (part.action == "dns" or part.has_peers):
            lack = "a name server" if part.action == "dns" else "source addresses of their own"
            return (
                f"{name} is not possible where pods are plain processes, without {lack}: "
                f"{USE_CONTAINERS}"
            )
    return ""
