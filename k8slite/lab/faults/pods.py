"""Translates faults that hit pods into `PodFault`s, and says which runtimes can do them. Pure."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from typing import Final

import attrs

from k8slite.lab.faults.effect_values import LeaseStall
from k8slite.lab.faults.effects import (
    ApiDisturbance,
    Effect,
    Killed,
    LinkState,
    Scripted,
)
from k8slite.lab.faults.kinds.network import NetworkFault
from k8slite.lab.faults.kinds.processes import Kill
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.faults.pod_faults import Bucket, Chance, PodEffect, PodFault, Pressure, Shaping
from k8slite.lab.faults.pod_traits import Need, traits_of
from k8slite.lab.faults.points import Traced
from k8slite.lab.faults.values import Fault, TargetedFault
from k8slite.lab.targets.notation import (
    LeaseHolder,
    Named,
    Role,
    Target,
    Zone,
    is_node,
    parts_of,
)
from k8slite.lab.targets.pods import PodInfo, Pods
from k8slite.lab.targets.resolution import NoTarget

USE_CONTAINERS: Final = "use the runtime oci (`k8slite doctor` says what it needs)"


def hits_pods(fault: Fault) -> bool:
    """Whether a fault names pods, as its target or as peers."""
    return isinstance(fault.effect, PodFault) or any(isinstance(t, Pods) for t in fault.targets())


def acts_outside_pods(fault: Fault) -> bool:
    """Whether a fault needs only the names of its pods, and not the pod injector."""
    return isinstance(fault.effect, Scripted | LeaseStall)


def needs_disks(fault: Fault) -> bool:
    """Whether this fault requires pod volumes to be on virtual disks."""
    return Need.DISKS in _needs_of(fault)


def needs_cgroups(fault: Fault) -> bool:
    """Whether this fault starts processes in the cgroups of containers."""
    return Need.CGROUPS in _needs_of(fault)


def needs_x86_64(fault: Fault) -> bool:
    """Whether this fault changes the machine code of pods. Despite the name, arm64 will do too."""
    return hits_pods(fault) and Need.X86_64 in _needs_of(fault)


def traces_calls(fault: Fault) -> bool:
    """Whether this fault traces the syscalls of pods."""
    return isinstance(_effect_on_pods(fault.effect), Traced)


def _needs_of(fault: Fault) -> Need:
    """Return what a fault requires of pods. A node's power loss also affects its pods."""
    effect = _effect_on_pods(fault.effect)
    roles = {t.role if isinstance(t, Named | Role) else "" for t in fault.targets()}
    is_power_loss = isinstance(effect, Killed) and effect.power and roles != {"control-plane"}
    if effect is not None and (fault.aims_at_pods or hits_pods(fault) or is_power_loss):
        return traits_of(effect).needs
    return Need.NOTHING


def _effect_on_pods(effect: Effect) -> PodEffect | None:
    """What an effect means for pods; None if they cannot have it."""
    match effect:
        case PodFault():
            return effect.effect
        case LinkState(loss, delay, jitter, rate):
            buckets = (Bucket(rate),) if rate < math.inf else ()
            return Shaping(loss=Chance(loss), delay=delay, jitter=jitter, buckets=buckets)
        case ApiDisturbance() | LeaseStall() | Scripted():
            return None
        case _:
            return effect


def translate(
    fault: Fault, control_planes: int, pods: Sequence[PodInfo] | None, rng: random.Random
) -> list[PodFault]:
    """Translate a fault whose roles are resolved into `PodFault`s.

    `rng` and the running `pods` are used only for partition shapes. Raises NoTarget and NotNow.
    """
    if isinstance(fault.effect, PodFault):
        return [fault.effect]
    effect = _effect_on_pods(fault.effect)
    if effect is None or not isinstance(fault, TargetedFault):
        raise NoTarget(f"{fault.kind} cannot hit pods")
    base = PodFault(effect=effect, pods=())
    if isinstance(fault, NetworkFault):
        return [_between(base, *pair, control_planes) for pair in fault.pairs(pods, rng)]
    if isinstance(effect, Pressure):
        return [effect.on(_only_pods(fault.target))]
    if isinstance(effect, Killed) and effect.power and all(map(is_node, fault.targets())):
        on_nodes = Pods(nodes=tuple(str(node).removeprefix("host:") for node in fault.targets()))
        return [attrs.evolve(base, pods=(on_nodes,), of_nodes=True)]
    containers = (fault.container,) if isinstance(fault, Kill) and fault.container else ()
    return [attrs.evolve(base, pods=_only_pods(fault.target), containers=containers)]


def _pods_in(target: Target | None) -> tuple[Pods, ...]:
    return tuple(part for part in parts_of(target) if isinstance(part, Pods))


def _are_pods(target: Target | None) -> bool:
    return target is not None and all(isinstance(p, Pods | LeaseHolder) for p in parts_of(target))


def _only_pods(target: Target) -> tuple[Pods, ...]:
    if not _are_pods(target):
        raise NoTarget(f"{target} mixes pods with other targets: use a separate fault for each")
    return _pods_in(target)


def _between(
    base: PodFault, near: Target, far: Target | None, direction: str, control_planes: int
) -> PodFault:
    """Build a network fault between two ends, one of which must consist only of pods."""
    outgoing, incoming = direction != "from", direction != "to"
    if far is not None and _are_pods(far) and not _are_pods(near):
        near, far, outgoing, incoming = far, near, incoming, outgoing
    if not _are_pods(near):
        raise NoTarget("one end must be only pods: use a separate fault for the other targets")
    others = [part for part in parts_of(far) if not isinstance(part, Pods | LeaseHolder)]
    nodes = tuple(str(part).removeprefix("host:") for part in others if is_node(part))
    control = [part for part in others if not is_node(part)]
    if control and not _are_all_api_servers(control, control_planes):
        raise NoTarget(
            "pods reach the control plane only through the address that all API servers share: "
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


def _are_all_api_servers(targets: Sequence[Target], control_planes: int) -> bool:
    roles = ("apiserver", "control-plane")
    numbers = {each.number for each in targets if isinstance(each, Named) and each.role in roles}
    return len(numbers) >= control_planes or any(Role(role, "all") in targets for role in roles)


def why_not(fault: Fault, runtime: str, control_planes: int = 1) -> str:
    """Return why a real cluster cannot inject this pod fault and what to do, or "" if it can.

    `runtime` is that of `up --runtime`.
    """
    needs = _needs_of(fault)
    if runtime == "none" and (needs or hits_pods(fault)):
        return f"{fault.kind} needs pods, which do not run in this cluster: {USE_CONTAINERS}"
    if runtime == "fake" and Need.VOLUMES in needs:
        return f"{fault.kind} needs volumes, which pods on fake nodes lack: {USE_CONTAINERS}"
    if runtime in ("fake", "process") and Need.CGROUPS in needs:
        return f"stress needs per-container cgroups, which require root: {USE_CONTAINERS}"
    if acts_outside_pods(fault) or not (hits_pods(fault) or Need.NAME_SERVER in needs):
        return ""
    if zone := next((each for each in fault.targets() if isinstance(each, Zone)), None):
        return f"a pod fault cannot name {zone}: name the zone's nodes instead"
    name = fault.manifest.name if isinstance(fault, ChaosMesh) else f"{fault.kind} of pods"
    try:
        parts = translate(fault, control_planes, None, random.Random(0))
    except NoTarget as error:
        return str(error)
    if runtime == "fake" and Need.PROCESSES in needs:
        return (
            f"{name} is not possible on fake nodes, whose pods have no processes and no "
            f"network: {USE_CONTAINERS}, or kill the pods"
        )
    if runtime == "process" and (Need.NAME_SERVER in needs or any(p.has_peers for p in parts)):
        lack = "a name server" if Need.NAME_SERVER in needs else "source addresses of their own"
        return (
            f"{name} is not possible where pods are plain processes, without {lack}: "
            f"{USE_CONTAINERS}"
        )
    return ""
