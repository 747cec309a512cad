"""Applies network faults to a simulated cluster's links, including links created later."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import attrs

from k8slite.lab.faults.effects import LinkState
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.states import combine
from k8slite.lab.faults.values import Resolved
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import OTHERS
from k8slite.lab.worlds.simulation.components import Components
from k8slite.lab.worlds.simulation.config import OUTSIDE
from k8slite.lab.worlds.simulation.evidence import Observe, counted
from k8slite.lab.worlds.simulation.pod_effects import FaultPods
from netsim.link import Link

UNSHAPED: Final = LinkState()


@attrs.frozen
class End:
    """One end of a link. `host` is its name in the vocabulary; that of a pod is its node."""

    host: str
    pod: PodInfo | None = None
    is_node: bool = False


Carries = Callable[[End, End], bool]
"""Whether a fault affects the packets from one end to the other."""


def end_of(components: Components, name: str) -> End:
    """The end at the simulated host with this name."""
    if name in components.nodes:
        return End(name, is_node=True)
    for node in components.nodes.values():
        if name in node.pod_hosts:
            return End(node.name, node.pod_hosts[name], is_node=True)
    found = (each.name for each in components.processes.values() if each.host.name == name)
    return End(next(found, name))


def carries_of(resolved: Resolved, pods: FaultPods) -> Carries:
    """The traffic that a resolved fault affects."""

    def is_in(end: End, group: tuple[str, ...]) -> bool:
        return end.host in group or (end.pod is not None and pods.at(group).includes(end.pod))

    def is_other(end: End, near: End, group: tuple[str, ...]) -> bool:
        if end.host in OUTSIDE and not near.is_node:
            return False  # as on a real cluster, users reach the control plane on another path
        return end.host not in group  # so the pods of a target are cut off from each other too

    def carries(source: End, destination: End) -> bool:
        for flow in resolved.flows:
            out, to = flow.sources, flow.destinations
            if out == OTHERS:
                affected = is_in(destination, to) and is_other(source, destination, to)
            elif to == OTHERS:
                affected = is_in(source, out) and is_other(destination, source, out)
            else:
                affected = is_in(source, out) and is_in(destination, to)
            if affected:
                return True
        return False

    return carries


@attrs.define(eq=False)
class _LinkFault:
    carries: Carries
    state: LinkState
    before: dict[Link, tuple[int, int]] = attrs.field(factory=dict)
    """The fault's links, each with the segments sent and lost before the fault reached it."""

    def evidence(self) -> Evidence:
        state = self.state
        lost = sum(link.lost - before for link, (_, before) in self.before.items())
        if state.loss and (lost or state == LinkState(loss=state.loss)):
            return counted("dropped", lost, "packet", "no packet was dropped")
        sent = sum(link.sent - before for link, (before, _) in self.before.items())
        verb = "delayed" if state.delay or state.jitter else "throttled"
        return counted(verb, sent, "packet", "no packet was sent")


class Links:
    """Keeps each link of a cluster in the state that its active faults combine to."""

    def __init__(self, components: Components) -> None:
        self._components = components
        self._faults: list[_LinkFault] = []
        self._states: dict[Link, LinkState] = {}

    @contextmanager
    def shaped(self, carries: Carries, state: LinkState) -> Iterator[Observe]:
        """Add a state to all links that `carries` selects, during the block."""
        fault = _LinkFault(carries, state)
        fabric = self._components.world.fabric

        def add(link: Link) -> None:
            ends = (end_of(self._components, name) for name in (link.source, link.target))
            if link.source != link.target and carries(*ends):
                fault.before[link] = link.sent, link.lost
                self._update(link)

        self._faults.append(fault)
        for link in fabric.links():
            add(link)
        fabric.on_link.append(add)
        yield fault.evidence
        fabric.on_link.remove(add)
        self._faults.remove(fault)
        for link in fault.before:
            self._update(link)

    def _update(self, link: Link) -> None:
        _change(link, self._states.get(link, UNSHAPED), adding=False)
        self._states[link] = combine(each.state for each in self._faults if link in each.before)
        _change(link, self._states[link], adding=True)


def _change(link: Link, state: LinkState, *, adding: bool) -> None:
    if state.loss >= 1:
        link.blocks += 1 if adding else -1
    elif state.loss:
        (link.add_loss if adding else link.remove_loss)(state.loss)
    if state.delay or state.jitter:
        least = max(0.0, state.delay - state.jitter)
        spread = state.delay + state.jitter - least
        (link.add_delay if adding else link.remove_delay)(least, spread)
    if state.rate != UNSHAPED.rate:
        (link.add_cap if adding else link.remove_cap)(state.rate)
