"""Explains why a virtual address did not serve, or had two holders. Pure."""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Sequence
from itertools import groupby
from typing import Final

from k8slite.lab.journal import FaultSpan, Journal
from k8slite.lab.journal.address_records import AddressHolders, AddressProbe, AddressPrograms
from k8slite.lab.journal.diagnosis import Causes, Diagnosis
from k8slite.lab.journal.traits import KILLS, Trait

LISTED_MAX: Final = 6
AFTERMATH_SECONDS: Final = 30.0
"""How long after its end a fault may still explain an overlap."""


class AddressCause(Causes):
    NO_HOLDER = (
        "noHolder",
        "No node that the clients can reach held the address.",
        "shorten the takeover: kube-vip's vip_leaseduration, or keepalived's advert_int",
    )
    DEAD_SERVER = (
        "holderWithoutApiServer",
        "A node kept the endpoint although its own API server did not work.",
        "make the holder depend on its own API server: run kube-vip as a static pod with a short "
        "Lease, or let HAProxy check /readyz and forward to the other API servers",
    )
    NOT_SERVING = (
        "holderNotServing",
        "A node kept the address although requests to it failed there.",
        "make the holder give up the address when its proxy or backend fails, as keepalived does "
        "with a track_script",
    )
    STALE_CACHE = (
        "staleArpCache",
        "The address had moved, but the clients still sent their packets to the former holder.",
        "make the new holder send gratuitous ARP, and repeat it, as keepalived does with "
        "garp_master_refresh",
    )
    WOKE_UP = (
        "holderResumed",
        "A paused holder kept the address after it resumed, although another node had taken over.",
        "make a holder give up the address sooner when it cannot confirm its role: shorten "
        "kube-vip's vip_renewdeadline, or keepalived's advert_int",
    )
    LEFT_BEHIND = (
        "addressLeftBehind",
        "The holder's program was killed or paused, and the address stayed on its interface.",
        "make the program remove a leftover address when it starts, or give the address a short "
        "lifetime that the program renews",
    )
    SPLIT_BRAIN = (
        "splitBrain",
        "Two nodes on one side of all partitions claimed the address.",
        "make a holder give up the address before another can take it, as with a shorter "
        "vip_renewdeadline for kube-vip. keepalived and MetalLB elect without a quorum, so each "
        "side of a partition has a holder until their nodes hear each other again",
    )

    def diagnosis(self, text: str, *, depends_on_speed: bool = False) -> Diagnosis:
        return Diagnosis(self, text, self.usual_fix, depends_on_speed)


def state_at(states: Sequence[AddressHolders], t: float) -> AddressHolders:
    """Return the state at a time, or the first state for an earlier time."""
    return states[max(0, bisect_right(states, t, key=lambda state: state.t) - 1)]


def succession(states: Sequence[AddressHolders], since: float) -> str:
    """Describe the holders that the clients saw, as in "node-1, then nobody, then node-2"."""
    shown = [state_at(states, since), *(state for state in states if state.t > since)]
    names = [name for name, _ in groupby(state.seen_holders for state in shown)]
    if len(names) > LISTED_MAX:
        names[LISTED_MAX - 2 : -1] = [f"{len(names) - LISTED_MAX + 1} more changes"]
    return ", then ".join(names)


def changes(states: Sequence[AddressHolders], start: float, stop: float) -> list[str]:
    """Describe who held the address during an interval, with a line for each change."""
    shown = [state_at(states, start)._replace(t=start), *(s for s in states if start < s.t <= stop)]
    firsts = (next(run) for _, run in groupby(shown, lambda state: state.seen_holders))
    return [f"{state.t:.2f}s  held by {state.seen_holders}" for state in firsts][:LISTED_MAX]


def of_gap(
    probes: Sequence[AddressProbe], states: Sequence[AddressHolders], *, is_endpoint: bool
) -> Diagnosis:
    """Return the cause that explains most of these failed probes."""
    causes = [_of_probe(probe, state_at(states, probe.t), is_endpoint) for probe in probes]
    cause, _ = Counter(diagnosis.cause for diagnosis in causes).most_common(1)[0]
    explained = [diagnosis for diagnosis in causes if diagnosis.cause == cause]
    return explained[len(explained) // 2]


def _of_probe(probe: AddressProbe, state: AddressHolders, is_endpoint: bool) -> Diagnosis:
    if not state.reachable:
        text = "no node that the clients can reach held the address"
        return AddressCause.NO_HOLDER.diagnosis(text, depends_on_speed=True)
    if state.cached and state.cached not in state.reachable:
        text = (
            f"{state.seen_holders} held the address, but the clients still sent to {state.cached}"
        )
        return AddressCause.STALE_CACHE.diagnosis(text)
    holder = state.cached or state.reachable[0]
    if is_endpoint and holder not in probe.alternatives:
        return AddressCause.DEAD_SERVER.diagnosis(
            f"{holder} kept the address while its API server did not work, and that of "
            f"{probe.alternatives[0]} did"
        )
    text = f"{holder} kept the address while requests to it failed: {probe.error}"
    return AddressCause.NOT_SERVING.diagnosis(text)


def of_overlap(
    nodes: Sequence[str], start: float, states: Sequence[AddressHolders], journal: Journal
) -> Diagnosis:
    """Return why these nodes held an address together from `start` on."""
    recent = [span for span in journal.faults if span.start <= start < span.end + AFTERMATH_SECONDS]
    cuts = [span for span in recent if span.has(Trait.CUTS_LINKS | Trait.LOSES_PACKETS)]
    for span in reversed(recent):
        since = [state_at(states, span.start), *(s for s in states if span.start < s.t <= start)]
        holders = [node for node in nodes if all(node in state.holders for state in since)]
        hit = [node for node in holders if node in span.fault.targets]
        if hit and span.has(Trait.FREEZES):
            text = f"{hit[0]} kept the address after its pause, although another node had it"
            return AddressCause.WOKE_UP.diagnosis(text, depends_on_speed=True)
        if span.has(KILLS) and _hit_their_program(span, holders, cuts, journal):
            text = f"the former holder's node kept the address after the fault `{span.text}`"
            return AddressCause.LEFT_BEHIND.diagnosis(text)
    text = f"{' and '.join(nodes)} answered ARP for the address on the same network"
    return AddressCause.SPLIT_BRAIN.diagnosis(text)


def _hit_their_program(
    span: FaultSpan, holders: Sequence[str], cuts: Sequence[FaultSpan], journal: Journal
) -> bool:
    """Whether a fault hit a pod that manages these nodes' addresses, with no later cause."""
    pods = [each.removeprefix("pod/") for each in span.fault.targets if each.startswith("pod/")]
    records = journal.of(AddressPrograms)
    if not records:  # any pod might be the one, so every other explanation is better
        return bool(pods and holders and not cuts)
    is_hit = any(record.nodes.get(pod) in holders for record in records for pod in pods)
    return is_hit and all(cut.start < span.end for cut in cuts)
