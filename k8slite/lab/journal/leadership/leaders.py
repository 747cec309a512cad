"""Reconstructs an application's leadership history and failovers from a journal (pure)."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from k8slite.lab.journal import AppState, Call, ClientStarted, Journal, LoadStarted, Readiness
from k8slite.lab.journal.work_records import WorkWatched


class Tenure(NamedTuple):
    """A time in which a pod said that it led, or was silent between two such answers."""

    pod: str
    earliest: float
    """The last time at which the pod certainly did not lead. It was seen to lead at `start`."""
    start: float
    end: float = math.inf


def states_of(journal: Journal) -> dict[str, list[AppState]]:
    """The states of each application, in order."""
    found: dict[str, list[AppState]] = {}
    for state in journal.of(AppState):
        found.setdefault(state.app, []).append(state)
    return found


def leases_of(journal: Journal) -> dict[str, str]:
    """The Lease, as NAMESPACE/NAME, of each application with a `lease` rule."""
    found = {}
    states = states_of(journal)
    for app in journal.run.scenario.get("spec", {}).get("apps", ()):
        pods = [pod for state in states.get(app["name"], ()) for pod in state.pods]
        if pods and (name := app.get("leader", {}).get("lease")):
            found[app["name"]] = name if "/" in name else f"{pods[0].partition('/')[0]}/{name}"
    return found | {seen.app: seen.lease for seen in journal.of(WorkWatched) if seen.lease}


def is_elected_by_lease(journal: Journal, app: str) -> bool:
    """Whether the leader was read from a Lease, which has one holder however many pods act."""
    return app in leases_of(journal)


def node_of(journal: Journal, pod: str, t: float) -> str:
    """The node on which a pod was at this time, or ""."""
    seen = (e for e in reversed(journal.of(Readiness)) if (e.kind, e.name) == ("pod", pod))
    return next((record.place for record in seen if record.t <= t), "")


def unobserved(states: Sequence[AppState], end: float) -> Iterator[tuple[str, float, float]]:
    """Yield each pod that did not answer, with the start and the end of its silence."""
    since: dict[str, float] = {}
    for state in states:
        for pod in [pod for pod in since if pod not in state.unknown]:
            yield pod, since.pop(pod), state.t
        for pod in state.unknown:
            since.setdefault(pod, state.t if state.earliest is None else state.earliest)
    yield from ((pod, start, end) for pod, start in since.items())


def vacancies(states: Sequence[AppState], end: float) -> Iterator[tuple[str, float, float]]:
    """Yield each time in which no pod was seen to lead: the last leader, the start and the end."""
    leader = ""
    start = None
    for state in states:
        if state.leaders:
            if start is not None:
                yield leader, start, state.t
            leader = state.leaders[-1]
            start = None
        elif leader and start is None:
            start = state.t if state.earliest is None else state.earliest
    if start is not None:
        yield leader, start, end


def time_with(states: Sequence[AppState], end: float, *, several: bool) -> float:
    """Return the total time with `several` leaders, or otherwise with certainly no leader."""
    ends = [*(state.t for state in states[1:]), end]
    return sum(
        max(0.0, stop - state.t)
        for state, stop in zip(states, ends, strict=True)
        if (len(state.leaders) > 1 if several else not (state.leaders or state.unknown))
    )


def _tenures(states: Sequence[AppState]) -> list[Tenure]:
    found: list[Tenure] = []
    open_: dict[str, int] = {}
    for state in states:
        for pod, index in list(open_.items()):
            if pod in state.leaders:
                found[index] = found[index]._replace(end=math.inf)
                continue
            found[index] = found[index]._replace(end=min(found[index].end, state.t))
            if pod not in state.unknown:
                del open_[pod]
        for pod in state.leaders:
            if pod not in open_:
                open_[pod] = len(found)
                found.append(
                    Tenure(pod, state.t if state.earliest is None else state.earliest, state.t)
                )
    return found


def leaders_of(states: Sequence[AppState]) -> list[Tenure]:
    """The leaders in order. A pod that claims to lead and gives up before the leader is none."""
    leaders: list[Tenure] = []
    for tenure in _tenures(states):
        if not leaders or tenure.end >= leaders[-1].end:
            leaders.append(tenure)
    return leaders


def successions(states: Sequence[AppState]) -> Iterator[tuple[Tenure, Tenure]]:
    """Each leader with the other pod that took over."""
    return ((old, new) for old, new in pairwise(leaders_of(states)) if old.pod != new.pod)


def takeovers(states: Sequence[AppState]) -> Iterator[tuple[Tenure, Tenure]]:
    """Each leader with the next one, which may be the same pod after a time without a leader."""
    former = set()
    for old, new in pairwise(leaders_of(states)):
        # A former leader that wakes up beside its successor has not taken over.
        if not (new.pod in former and old.end == math.inf):
            yield old, new
        former.add(old.pod)


def first_write(journal: Journal, app: str, old: Tenure, new: Tenure, after: float) -> float | None:
    """Find when a write sent later than `after` first succeeded under the new leader.

    None if no load is aimed at the application, and infinity if none of its writes did.
    """
    loads = {each.load for each in journal.of(LoadStarted) if each.app == app}
    if not loads:
        return None
    # A leader that is cut off may go on acknowledging the writes of the clients on its side.
    beside_old = {(e.load, e.process) for e in journal.of(ClientStarted) if e.pod == old.pod}
    ends = sorted(
        call.end
        for call in journal.of(Call)
        if call.outcome == "ok" and is_write(call) and call.load in loads
        if call.t >= after and call.end <= new.end
        if call.t >= old.end or (call.load, call.process) not in beside_old
    )
    # The new leader began at some time before it was seen. Until then the old one may have
    # answered, so the write that counts is the one that ends the longest silence.
    gaps = (
        (end - previous, end)
        for previous, end in pairwise([after, *ends, math.inf])
        if end >= new.earliest and previous < new.start
    )
    return max(gaps, default=(0.0, after))[1]


def is_write(call: Call) -> bool:
    """Whether a call writes. In older journals, which do not say, all but `read` do."""
    return call.f != "read" if call.writes is None else call.writes
