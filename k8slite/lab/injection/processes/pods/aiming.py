"""Decides which pods a fault hits when it begins, and what filters they need later. Pure."""

from __future__ import annotations

import ipaddress
import random
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import attrs

from k8slite.lab.faults.effect_values import Deleted, DnsFailure
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.mesh.kinds import split_address
from k8slite.lab.faults.pod_faults import PodEffect, PodFault, Shaping
from k8slite.lab.faults.pod_traits import Need, traits_of
from k8slite.lab.injection.processes.pods.packets import packed
from k8slite.lab.injection.processes.pods.traffic import Filter
from k8slite.lab.targets.affected import AffectedPods
from k8slite.lab.targets.pods import PodInfo, Pods, select_pods
from k8slite.lab.targets.resolution import NoTarget
from k8slite.lab.targets.system_pods import why_no_target

BYPASSED: Final = "pods whose packets bypass the fault"
HOST_NETWORK: Final = "pods with hostNetwork are not affected: aim at their node instead"


@attrs.frozen
class AimedAction:
    """One action of a fault, with its randomly chosen pods resolved to names."""

    fault: PodFault
    pods: AffectedPods
    peers: AffectedPods

    def update(self, pods: Iterable[PodInfo]) -> tuple[list[PodInfo], list[PodInfo]]:
        """Track these pods, and return the action's affected pods and their peers."""
        pods = [pod for pod in pods if _has_effect(self.fault, pod)]
        return self.pods.among(pods), self.peers.among(pods)

    def with_effect(self, effect: PodEffect) -> AimedAction:
        """Return a copy that applies another effect to the same pods."""
        return attrs.evolve(self, fault=attrs.evolve(self.fault, effect=effect))


@attrs.frozen
class AimedFault:
    """The parts of a fault, the pods that it hit when it began, and remarks for the user."""

    parts: tuple[AimedAction, ...]
    pods: tuple[str, ...]
    notes: tuple[str, ...] = ()


def _matching(targets: Sequence[Pods], pods: Iterable[PodInfo]) -> list[PodInfo]:
    """The pods that match any of the targets."""
    return [pod for pod in pods if any(target.matches(pod) for target in targets)]


def aim(parts: Iterable[PodFault], pods: Sequence[PodInfo], rng: random.Random) -> AimedFault:
    """Draw the pods of the targets that do not follow their selector. Raises NoTarget."""
    notes: list[str] = []
    aimed = []
    hit = set[str]()
    for part in parts:
        own = _pinned(part, part.pods, pods, rng, notes)
        peers = _pinned(part, part.peers, pods, rng, notes, besides=own)
        if own and (peers or part.addresses or not part.has_peers):
            seen = [pod for pod in pods if part.lasts and _has_effect(part, pod)]
            ends = (AffectedPods.at_start(end, seen) for end in (own, peers))
            aimed.append(AimedAction(attrs.evolve(part, pods=own, peers=peers), *ends))
            found = [pod for pod in _matching(own, pods) if _can_hit(part, own[0], pod)]
            found = _with_containers(part, found, notes)
            hit.update(pod.key for pod in found)
    return AimedFault(tuple(aimed), tuple(sorted(hit)), tuple(dict.fromkeys(notes)))


def _pinned(
    part: PodFault,
    targets: Sequence[Pods],
    pods: Sequence[PodInfo],
    rng: random.Random,
    notes: list[str],
    besides: Sequence[Pods] = (),
) -> tuple[Pods, ...]:
    """Resolve the targets that are chosen only once into pod names. Raises NoTarget."""
    pinned = []
    for target in targets:
        found = _real_pods(target, _matching([target], pods), notes)
        candidates = [pod for pod in found if _can_hit(part, target, pod)]
        on_host = [pod.key for pod in found if pod.is_active and pod not in candidates]
        if on_host:
            notes.append(HOST_NETWORK)
        # A pod has no network to itself, so the peers that are drawn are others if possible.
        others = [pod for pod in candidates if not _matching(besides, [pod])]
        if target.count and len(others) >= target.count:
            candidates = others
        if target.follows:
            pinned.append(target)
            if not (candidates or on_host or target.nodes):
                notes.append(f"no running pod matches {target} yet")
        elif on_host and not candidates:
            raise NoTarget(f"{target} matches only {', '.join(on_host)}, and {HOST_NETWORK}")
        elif not candidates:
            raise NoTarget(f"no running pod matches {target}")
        elif drawn := select_pods(target, candidates, rng):
            pinned.append(Pods(names=tuple(pod.key for pod in drawn), phases=_phases(part, target)))
        else:
            notes.append(f"the random share of {target} was 0%")
    return tuple(pinned)


def _real_pods(target: Pods, found: list[PodInfo], notes: list[str]) -> list[PodInfo]:
    """Leave out the pods that represent our processes. Raises NoTarget if they were the aim."""
    real = [pod for pod in found if not why_no_target(pod.obj)]
    reasons = sorted({why_no_target(pod.obj) for pod in found} - {""})
    if reasons and target != Pods(nodes=target.nodes):  # nobody means them by "all pods"
        if target.names or not real:
            raise NoTarget("; ".join(reasons))
        notes += reasons
    return real


def _phases(part: PodFault, target: Pods) -> tuple[str, ...]:
    """The phases that a target asks for, if the fault can hit pods that do not run."""
    return target.phases if isinstance(part.effect, Deleted) else ()


def _has_effect(part: PodFault, pod: PodInfo) -> bool:
    if why_no_target(pod.obj):
        return False
    return not (Need.NETWORK in traits_of(part.effect).needs and pod.obj["spec"].get("hostNetwork"))


def _can_hit(part: PodFault, target: Pods, pod: PodInfo) -> bool:
    return _has_effect(part, pod) and (pod.is_active or bool(_phases(part, target)))


def _with_containers(part: PodFault, pods: list[PodInfo], notes: list[str]) -> list[PodInfo]:
    """The pods that have one of the fault's containers. Raises NoTarget if none has."""
    if not (part.containers and pods):
        return pods
    kept, lacking = [], []
    for pod in pods:
        spec = pod.obj["spec"]
        names = [
            each["name"] for each in (*(spec.get("initContainers") or ()), *spec["containers"])
        ]
        missing = [name for name in part.containers if name not in names]
        lacking += [f"{pod.key} has no container {n!r}, but {', '.join(names)}" for n in missing]
        if len(missing) < len(part.containers):
            kept.append(pod)
    if not kept:
        raise NoTarget(lacking[0])
    notes += lacking[:1]
    return kept


def ips_of(pod: Mapping[str, Any]) -> list[str]:
    """The addresses in the status of a Pod object."""
    return [each["ip"] for each in pod.get("status", {}).get("podIPs") or ()]


def addresses_of(pods: Iterable[PodInfo]) -> frozenset[bytes]:
    """Pack the IP addresses of pods, skipping terminated pods, whose IPs may have been reused."""
    own = (pod for pod in pods if not pod.has_ended and not pod.obj["spec"].get("hostNetwork"))
    return frozenset(packed(ip) for pod in own for ip in ips_of(pod.obj))


def filter_of(
    fault_id: int,
    aimed: AimedAction,
    pods: Sequence[PodInfo],
    more: Sequence[str] = (),
    senders: Sequence[str] = (),
) -> Filter:
    """The filter for a fault of the network or of DNS, whose addresses are no host names.

    `more` has the addresses that the nodes among its peers have now, and `senders` their virtual
    addresses.
    """
    part = aimed.fault
    if isinstance(part.effect, DnsFailure):  # it acts on the answers
        part = attrs.evolve(part, outgoing=False, incoming=True)
    ranges = map(split_address, (*part.addresses, *more))
    networks = tuple((ipaddress.ip_network(text, strict=False), port) for text, port in ranges)
    own, peers = map(addresses_of, aimed.update(pods))
    return Filter(fault_id, part, own, peers, networks, frozenset(map(packed, senders)))


def evidence_of(aimed: AimedFault, counted: Counter[str], observed: Sequence[str] = ()) -> Evidence:
    """Build a fault's evidence from its counters, other observations and the pods it hit."""
    own, peers = [part.pods for part in aimed.parts], [part.peers for part in aimed.parts]
    proven = _proven_by(aimed, counted)
    return attrs.evolve(proven, text="; ".join([proven.text, *observed])).with_pods(own, peers)


def _proven_by(aimed: AimedFault, counted: Counter[str]) -> Evidence:
    counters = {name: count for name, count in sorted(counted.items()) if count}
    text = ", ".join(f"{name}: {count}" for name, count in counters.items())
    # A limit of the bandwidth is in effect also if the traffic stays below it.
    effects = [part.fault.effect for part in aimed.parts]
    is_limit = any(isinstance(effect, Shaping) and effect.buckets for effect in effects)
    proofs = {traits_of(effect).proof for effect in effects} - {""}
    if BYPASSED in counters:
        return Evidence(False, text, counters, injector_failed=True)
    proving = counters.keys() & proofs if proofs else counters.keys() - {"packets passed"}
    if proving or (counters and is_limit):
        return Evidence(True, text, counters)
    if not aimed.parts or not (aimed.pods or counters or any(p.pods.names for p in aimed.parts)):
        return Evidence(False, "no pod was selected")
    nothing = traits_of(aimed.parts[0].fault.effect).nothing
    return Evidence(False, f"{nothing} ({text})" if text else nothing, counters)
