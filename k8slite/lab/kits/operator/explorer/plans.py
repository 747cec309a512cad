"""Derives a fault plan for each relevant write and event in the fault-free runs (pure)."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, Final

import attrs

from k8slite.lab.checkers.object_history import Ref, ref_of
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.api_requests import ApiRequest
from k8slite.lab.kits.operator.explorer.reference import Reference
from k8slite.lab.kits.operator.explorer.subject import OperatorPlan

LAG_SECONDS: Final = 1.5
OUTAGE_SECONDS: Final = 1.0


@attrs.frozen
class _Write:
    """A write that every undisturbed run has made, and the trigger that recognises it."""

    request: ApiRequest
    trigger: dict[str, Any]
    text: str


def derive_plans(reference: Reference) -> list[OperatorPlan]:
    """Derive all plans, starting with the kinds that most often find bugs."""
    planner = _Planner(reference)
    steps = range(reference.spec.deletion + 1)
    plans = [plan for step in steps for plan in planner.of_step(step)]
    return [*plans, *planner.of_watches(), *planner.of_stale_reads(), *planner.of_leaders()]


def select_plans(reference: Reference, only: Sequence[str]) -> tuple[list[OperatorPlan], list[str]]:
    """The plans of these perturbations, and notes on what they leave out."""
    plans = derive_plans(reference)
    notes = []
    counts = Counter(plan.perturbation for plan in plans)
    if unplanned := [name for name in only if not counts[name]]:
        notes.append(f"not tried, as no plan fits this operator: {', '.join(unplanned)}")
    steps = reference.traces[0].steps[: reference.spec.deletion + 1]
    writes = sum(bool(request.effect) for step in steps for request in step.requests)
    if (planned := counts["crash-after-write"]) < writes:
        why = "the others resemble one of these, or do not occur in every run"
        notes.append(f"{planned} of the operator's {writes} writes have plans; {why}")
    return [plan for plan in plans if plan.perturbation in only], notes


class _Planner:
    def __init__(self, reference: Reference) -> None:
        self._reference = reference
        self._spec = reference.spec
        self._watched = reference.reads("watch", range(len(self._spec.steps)))
        self._ours = {ref.resource for ref in reference.workload}
        self._refused_reads: set[tuple[str, str]] = set()

    def _fault(self, perturbation: str, **options: Any) -> ApiFault:
        identity = self._spec.service_account
        return ApiFault(perturbation=perturbation, identity=identity, **options)

    def _plan(
        self, step: int, text: str, *faults: ApiFault, kind: str = "", more: int = 0
    ) -> OperatorPlan:
        during = " and ".join(each.text for each in self._spec.steps[step : step + more + 1])
        return OperatorPlan(
            perturbation=kind or faults[-1].perturbation,
            text=text.replace("{during}", during),
            step=step,
            more_steps=more,
            faults=faults,
        )

    def of_step(self, step: int) -> Iterator[OperatorPlan]:
        writes = self._writes(step)
        for write in writes:
            yield from self._of_write(step, write)
        yield from self._of_lags(step, writes)
        if step == 0:
            return
        if writes:
            outage = self._fault("refusal", verb="write", status=503, lasts=OUTAGE_SECONDS)
            yield self._plan(step, "all writes got 503 for a second during {during}", outage)
        yield from self._of_reads(step)
        yield from self._of_missed_events(step)
        if step < self._spec.deletion:
            yield self._plan(step, "the operator was restarted after {during}", kind="restart")

    # --- writes ---------------------------------------------------------------------------------

    def _writes(self, step: int) -> list[_Write]:
        """The writes that all runs make in a step. Of many alike, only the first and the last."""
        runs = self._reference.requests(step)
        alike: dict[object, list[_Write]] = defaultdict(list)
        for index, request in enumerate(runs[0]):
            if request.effect and (write := self._write(request, runs, index)):
                fields = request.changes if request.effect == "changed" else ()
                alike[request.verb, request.resource, request.subresource, fields].append(write)
        ends = {id(w): w for group in alike.values() for w in (group[0], group[-1])}
        return sorted(ends.values(), key=lambda write: write.request.number)

    def _write(
        self, request: ApiRequest, runs: Sequence[Sequence[ApiRequest]], index: int
    ) -> _Write | None:
        key = self._reference.key_of(ref_of(request))
        ticking = {p for run in self._reference.traces for s in run.steps for _, p in s.ticking}
        fields = [path for path in request.changes if path not in ticking]
        if request.effect == "changed" and not fields:
            return None
        common = {
            "verb": request.verb,
            "resource": request.resource,
            "object": key.path if key.name else "",
            "subresource": request.subresource,
            "effective": True,
        }
        choices = [(path,) for path in fields] if request.effect == "changed" else [()]
        for changes in choices:
            probe = self._fault("lost-reply", fields=changes, **common)
            nth = _count(probe, runs[0][: index + 1])
            if nth and all(_count(probe, run) >= nth for run in runs):
                text = _describe(request, key, changes, nth)
                return _Write(request, {**common, "fields": changes, "nth": nth}, text)
        return None

    def _of_write(self, step: int, write: _Write) -> Iterator[OperatorPlan]:
        where = f"{write.text} during {{during}}"
        crash = self._fault("crash-after-write", **write.trigger)
        yield self._plan(step, f"the operator crashed just after {where}", crash)
        lost = self._fault("lost-reply", **write.trigger)
        yield self._plan(step, f"the reply to {where} was lost", lost)
        refusal = self._fault("refusal", status=500, **write.trigger)
        yield self._plan(step, f"{where} was refused once with 500", refusal)
        if conflict := self._conflict(step, write):
            yield self._plan(step, f"somebody added a {conflict.change} before {where}", conflict)

    def _conflict(self, step: int, write: _Write) -> ApiFault | None:
        """Plan a conflicting write just before one of the operator's updates or patches.

        The user's objects get a finalizer, since some operators take a label for a new wish.
        """
        request = write.request
        if request.verb not in ("update", "patch") or request.effect != "changed":
            return None
        is_theirs = ref_of(request) in self._reference.workload
        can_add = step != self._spec.deletion
        is_finalizer = can_add and (is_theirs or "metadata.finalizers" in request.changes)
        change = "finalizer" if is_finalizer else "label"
        return self._fault("conflict", change=change, **write.trigger)

    def _of_lags(self, step: int, writes: Sequence[_Write]) -> Iterator[OperatorPlan]:
        """Plans in which a watch lags from one of the operator's own writes on."""
        seen: set[tuple[str, bool]] = set()
        has_created = False
        for write in writes:
            resource = write.request.resource
            if resource in self._watched and (resource, has_created) not in seen:
                seen.add((resource, has_created))
                lag = self._fault(
                    "lagging-watch", watches=resource, lasts=LAG_SECONDS, **write.trigger
                )
                text = f"its watch of {_plural(resource)} lagged from {write.text} on"
                yield self._plan(step, f"{text}, during {{during}}", lag)
                conflict = self._conflict(step, write)
                if has_created and resource in self._ours and conflict:
                    text += f", which followed somebody's new {conflict.change}"
                    yield self._plan(step, f"{text}, during {{during}}", conflict, lag)
            has_created = has_created or write.request.effect == "created"

    # --- reads and events -----------------------------------------------------------------------

    def _of_reads(self, step: int) -> Iterator[OperatorPlan]:
        """Plans that refuse each kind of read once: an error must not count as "not found"."""
        if step == 1 and len(self._spec.workload) > 1:  # a later step can lose more
            return
        for verb in ("get", "list"):
            for resource in sorted(self._reference.reads(verb, [step])):
                if (verb, resource) not in self._refused_reads:
                    self._refused_reads.add((verb, resource))
                    refusal = self._fault("refusal", status=500, verb=verb, resource=resource)
                    text = f"a {verb} of {_plural(resource)} got 500 during {{during}}"
                    yield self._plan(step, text, refusal)

    def _of_missed_events(self, step: int) -> Iterator[OperatorPlan]:
        """Plans in which the operator misses a step, or two of which the second may undo it."""
        spans = [0, 1] if step > 1 and self._needs_no_operator(step) else [0]
        for more in spans:
            if not more or step == self._spec.deletion or not self._watched:
                text = "the operator was down during {during}"
                yield self._plan(step, text, kind="absence", more=more)
            if self._watched & self._ours:
                text = "its watches missed {during}, and ended with 410"
                yield self._plan(step, text, self._fault("coalesced-events"), more=more)

    def _needs_no_operator(self, step: int) -> bool:
        """Whether the next step can follow at once: no finalizer holds a deletion up."""
        if step != self._spec.deletion:
            return True
        objects = self._reference.traces[0].steps[step - 1].snapshot.objects
        ours = (objects[ref] for ref in self._reference.workload if ref in objects)
        return not any(obj["metadata"].get("finalizers") for obj in ours)

    def of_watches(self) -> Iterator[OperatorPlan]:
        if not self._watched:
            return
        step = min(2, self._spec.deletion - 1)
        closed = self._fault("broken-watch")
        reset = self._fault("broken-watch", reset=True)
        yield self._plan(step, "its watches were closed before {during}", closed)
        yield self._plan(step, "its watches were reset before {during}", reset)
        silent = self._fault("silent-watch", lasts=LAG_SECONDS)
        yield self._plan(step, "its watches fell silent during {during}, and were reset", silent)
        for resource in sorted(self._watched & self._ours):
            for status in (429, 500):
                refusal = self._fault("refusal", status=status, verb="watch", resource=resource)
                broken = self._fault("broken-watch", watches=resource)
                text = f"its watch of {_plural(resource)} ended, and the next one got {status}"
                yield self._plan(
                    step, f"{text}, before {{during}}", refusal, broken, kind="refusal"
                )

    def of_stale_reads(self) -> Iterator[OperatorPlan]:
        """Plans that show the operator an old reason to delete a name that is in use again."""
        reference = self._reference
        steps = reference.traces[0].steps
        takes_any = any(r.any_version for run in reference.requests(-1) for r in run)
        for step in range(1, self._spec.deletion + 1):
            deleted = {ref_of(r) for r in steps[step].requests if r.effect == "deleted"}
            for later in range(step + 1, len(steps) - 1):
                if not (again := deleted & steps[later].snapshot.objects.keys()):
                    continue
                then, now = (self._spec.steps[each].text for each in (step, later))
                if takes_any:
                    text = f"following {now}, it restarted and read old data from {then}"
                    yield self._plan(step, text, kind="time-travel", more=later - step)
                if takes_any and step == self._spec.deletion and self._needs_no_operator(step):
                    text = f"following {now}, it restarted and heard of {then} once more"
                    plan = self._plan(step, text, kind="time-travel", more=later - step)
                    yield attrs.evolve(plan, before_step=True)
                if again & reference.workload and self._needs_no_operator(self._spec.deletion):
                    text = f"its watches lagged from {then} until after {now}"
                    yield self._plan(step, text, self._fault("lagging-watch"), more=later - step)
                break

    def of_leaders(self) -> Iterator[OperatorPlan]:
        if self._reference.elects_leader:
            text = "the leader was frozen during {during}, and woke up after another took over"
            # The step after it must need writes: they show whether the zombie has stepped down.
            steps = range(1, self._spec.deletion + 1)
            step = next((each for each in steps if self._writes(each + 1)), 1)
            yield self._plan(step, text, kind="zombie-leader")


def _count(probe: ApiFault, requests: Sequence[ApiRequest]) -> int:
    """How many of the requests the server would count for this trigger."""
    return sum(
        probe.matches(each, frozenset([each.resource])) and probe.matches_effect(each)
        for each in requests
    )


def _plural(resource: str) -> str:
    return resource.partition(".")[0]


def _describe(request: ApiRequest, key: Ref, changes: Sequence[str], nth: int) -> str:
    noun = {"create": "creation", "update": "update", "patch": "patch"}.get(
        request.verb, "deletion"
    )
    ordinal = {1: "", 2: "second ", 3: "third "}.get(nth, f"{nth}th ")
    field = ".".join(changes[0].split(".")[:2]) if changes else ""
    return f"its {ordinal}{noun} of {key}" + (f" ({field})" if field else "")
