"""Derives each step's expected state, and the fields that vary, from fault-free runs. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from k8slite.lab.checkers.object_history import LOCKS, Ref, Snapshot, ref_of
from k8slite.lab.faults.api_requests import ApiRequest
from k8slite.lab.kits.operator.differences import EFFECTS, Expected, is_ignored, is_report
from k8slite.lab.kits.operator.explorer.subject import OperatorSpec
from k8slite.lab.kits.operator.views import Names, View, view_of

NOISE_SHOWN: Final = 5


class StepTrace(NamedTuple):
    """One step of an undisturbed run."""

    snapshot: Snapshot
    requests: Sequence[ApiRequest]
    """The operator's requests, without those for Events, locks and discovery."""
    ticking: set[tuple[Ref, str]]
    longest_pause: float


class Trace(NamedTuple):
    """An undisturbed run."""

    steps: Sequence[StepTrace]
    workload: frozenset[Ref]
    elects_leader: bool
    serves_webhooks: bool = False


class Reference:
    """The operator's behaviour without faults. Only `noise` changes, as control runs add to it."""

    def __init__(self, spec: OperatorSpec, traces: Sequence[Trace], quiet: float) -> None:
        self.quiet = quiet
        """After so many seconds without a change, the operator has settled."""
        self.spec = spec
        self.traces = traces
        self.names = Names.learn([trace.steps[-1].snapshot for trace in traces])
        self.views: list[list[View]] = [
            [view_of(trace.steps[step].snapshot, self.names) for trace in traces]
            for step in range(len(spec.steps))
        ]
        """For each step, the state of each run after it."""
        self.touched = frozenset().union(*(view.touched for view in self.views[-1]))
        self.workload = frozenset().union(*(trace.workload for trace in traces))
        self.serves_webhooks = all(trace.serves_webhooks for trace in traces)
        self.noise = set(self._learn_noise())
        """The objects and fields that vary without any fault, and so are not compared."""
        self.longest_pause = max(s.longest_pause for trace in traces for s in trace.steps[1:-1])
        self._first_reads = self._learn_first_reads()

    def _learn_noise(self) -> Iterable[tuple[Ref, str]]:
        for key in self.touched:
            for views in self.views:
                yield from ((key, path) for path in _varying(key, views))
            before_and_after_restart = self.views[-2][0], self.views[-1][0]
            paths = _varying(key, before_and_after_restart)
            yield from ((key, path) for path in paths if is_report(path))
        for run, trace in enumerate(self.traces):
            for step, views in zip(trace.steps, self.views, strict=True):
                for ref, path in step.ticking:
                    yield from ((key, path) for key in _keys_of(ref, views[run]))

    def expected(self, step: int, touched: Iterable[Ref] = ()) -> Iterator[Expected]:
        """Yield the expected objects after a step, including the `touched` objects."""
        views = self.views[step]
        for key in sorted(self.touched.union(touched)):
            if not is_ignored(self.spec.ignore, key):
                yield Expected(
                    key,
                    [view.objects.get(key, ()) for view in views],
                    max(view.creations.get(key, 0) for view in views),
                    max(view.deletions.get(key, 0) for view in views),
                    [path for noisy, path in self.noise if noisy == key],
                )

    @property
    def compares_nothing(self) -> bool:
        """Whether no object that the operator writes for the workload is compared."""
        writes = (r for step in self.traces[0].steps[1:-1] for r in step.requests if r.effect)
        compared = {each.key[:3] for each in self.expected(1) if "" not in each.masked}
        return not any(r.name == "" or self.key_of(ref_of(r))[:3] in compared for r in writes)

    def describe_noise(self) -> list[str]:
        """Describe the fields that are excluded from the comparison, if any."""
        words = {"": "the number", EFFECTS: "the creations and deletions"}
        names = sorted(f"{words.get(path, path)} of {key}" for key, path in self.noise)
        more = f", and {len(names) - NOISE_SHOWN} more" if names[NOISE_SHOWN:] else ""
        listed = ", ".join(names[:NOISE_SHOWN]) + more
        return [f"not compared, as it varies without any fault: {listed}"] if names else []

    def requests(self, step: int) -> list[Sequence[ApiRequest]]:
        """The requests of each run during a step."""
        return [trace.steps[step].requests for trace in self.traces]

    def key_of(self, ref: Ref) -> Ref:
        """The comparable name of an object of the first run, without its owner."""
        for known, obj in self.traces[0].steps[-1].snapshot.by_uid.values():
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
        return leads and bool(reads) and self._first_reads <= reads

    @property
    def elects_leader(self) -> bool:
        return all(trace.elects_leader for trace in self.traces)

    def _learn_first_reads(self) -> set[tuple[str, str]]:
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
    """The paths whose values differ between the views, if each has equally many such objects."""
    groups = [view.objects.get(key, ()) for view in views]
    if len(set(map(len, groups))) > 1:
        return set()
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
