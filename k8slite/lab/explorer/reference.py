"""What undisturbed runs teach: the state after each step, and what varies by itself. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import attrs

from k8slite.lab.explorer.history import LOCKS, Ref, Snapshot
from k8slite.lab.explorer.subject import Subject
from k8slite.lab.explorer.views import Names, View, view_of
from k8slite.lab.faults.api_requests import ApiRequest

__all__ = ["EFFECTS", "Reference", "StepTrace", "Trace", "is_incidental"]

EFFECTS = "<effects>"
"""Stands in place of a path for the creations and deletions of an object."""


@attrs.frozen
class StepTrace:
    """One step of an undisturbed run."""

    snapshot: Snapshot
    requests: Sequence[ApiRequest]
    """Those of the operator's work: none for Events, locks or discovery."""
    ticking: frozenset[tuple[Ref, str]]
    longest_pause: float


@attrs.frozen
class Trace:
    """An undisturbed run."""

    steps: Sequence[StepTrace]
    workload: frozenset[Ref]
    elects_leader: bool


def is_incidental(path: str) -> bool:
    """Whether a field is an operator's report on its work, and not the work itself."""
    return path.startswith(("status.", "metadata.annotations."))


class Reference:
    """See the module. Only `noise` changes: control runs add to it."""

    def __init__(self, subject: Subject, traces: Sequence[Trace], quiet: float) -> None:
        self.quiet = quiet
        """After so many seconds without a change, the operator has settled."""
        self.subject = subject
        self.traces = traces
        self.names = Names.learn([trace.steps[-1].snapshot for trace in traces])
        self.views: list[list[View]] = [
            [view_of(trace.steps[step].snapshot, self.names) for trace in traces]
            for step in range(len(subject.steps))
        ]
        """For each step, the state of each run after it."""
        self.touched = frozenset().union(*(view.touched for view in self.views[-1]))
        self.workload = frozenset().union(*(trace.workload for trace in traces))
        self.noise: frozenset[tuple[Ref, str]] = frozenset(self._learn_noise())
        """The values that say nothing, by object and path. The path "" is the number of objects."""
        self.longest_pause = max(s.longest_pause for trace in traces for s in trace.steps[1:-1])
        self._signs_of_life = self._learn_signs_of_life()

    def _learn_noise(self) -> Iterable[tuple[Ref, str]]:
        for key in self.touched:
            for views in self.views:
                if len({len(view.objects.get(key, ())) for view in views}) == 1:
                    yield from ((key, path) for path in _varying(key, views))
            before_and_after_restart = self.views[-2][0], self.views[-1][0]
            if len({len(view.objects.get(key, ())) for view in before_and_after_restart}) == 1:
                paths = _varying(key, before_and_after_restart)
                yield from ((key, path) for path in paths if is_incidental(path))
        for run, trace in enumerate(self.traces):
            for step, views in zip(trace.steps, self.views, strict=True):
                for ref, path in step.ticking:
                    yield from ((key, path) for key in _keys_of(ref, views[run]))

    def add_noise(self, more: Iterable[tuple[Ref, str]]) -> None:
        self.noise = self.noise.union(more)

    def requests(self, step: int) -> list[Sequence[ApiRequest]]:
        """The requests of each run during a step."""
        return [trace.steps[step].requests for trace in self.traces]

    def key_of(self, ref: Ref) -> Ref:
        """The comparable name of an object of the first run, without its owner."""
        for known, obj in self.traces[0].steps[-1].snapshot.lives.values():
            if known == ref:
                return ref._replace(name=self.names.pattern(ref, obj))
        return ref

    def reads(self, verb: str, steps: Iterable[int]) -> set[str]:
        """The resources that every run has read with this verb during these steps."""
        numbers = list(steps)
        return set.intersection(
            *(
                {r.resource for step in numbers for r in run.steps[step].requests if r.verb == verb}
                for run in self.traces
            )
        )

    def is_at_work(self, requests: Sequence[ApiRequest]) -> bool:
        """Whether the requests of a new process of the operator show that its start is over."""
        answered = [each for each in requests if 0 < each.status < 500 and each.resource]
        leads = not self.elects_leader or any(r.effect and r.resource in LOCKS for r in answered)
        reads = {(each.verb, each.resource) for each in answered}
        return leads and bool(reads) and self._signs_of_life <= reads

    @property
    def elects_leader(self) -> bool:
        return all(trace.elects_leader for trace in self.traces)

    def _learn_signs_of_life(self) -> set[tuple[str, str]]:
        """The verbs and resources by which a starting operator shows that it is at work."""
        ours = {ref.resource for ref in self.workload}
        for verb in ("watch", "list", "get"):
            resources = self.reads(verb, [0]) & self.reads(verb, [-1])
            if verb == "watch" and resources & ours:
                return {(verb, resource) for resource in resources}
            if resources & ours:
                return {(verb, resource) for resource in resources & ours}
        return set()

    @property
    def is_consistent(self) -> bool:
        """Whether all runs had the same objects after each step."""
        return all(
            len({len(view.objects.get(key, ())) for view in views}) == 1
            for views in self.views
            for key in self.touched
        )


def _varying(key: Ref, views: Sequence[View]) -> set[str]:
    """The paths whose values differ between views that have equally many objects of this key."""
    groups = [view.objects.get(key, ()) for view in views]
    paths = {path for group in groups for fields in group for path in fields}
    return {
        path
        for path in paths
        if len({tuple(sorted(fields.get(path, "") for fields in group)) for group in groups}) > 1
    }


def _keys_of(ref: Ref, view: View) -> Iterable[Ref]:
    return (
        key for key, names in view.real_names.items() if key[:2] == ref[:2] and ref.name in names
    )
