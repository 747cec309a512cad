"""Turns a plan into the steps of a scenario: the workload, with a perturbation in part of it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from fnmatch import fnmatchcase
from functools import partial
from typing import Any, Final, Literal, NoReturn

import attrs

from k8slite.lab.checkers.object_history import ref_of
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.journal import Finding, Note
from k8slite.lab.kits.operator.differences import KOPF_RECORD
from k8slite.lab.kits.operator.explorer.comparing import HOLD_SECONDS, Comparer
from k8slite.lab.kits.operator.explorer.findings import NOT_FIRED
from k8slite.lab.kits.operator.explorer.subject import OperatorPlan
from k8slite.lab.kits.operator.explorer.trial import slowness
from k8slite.lab.kits.operator.views import EARLIER
from k8slite.lab.scenario.steps import Action, Heal, Inject, Sequence, Step
from k8slite.lab.worlds.fixtures.operators import START_SECONDS

RETRY_SECONDS: Final = 6.0
"""How long the retry of a failed write is awaited although all looks right."""
REACTION_SECONDS: Final = 0.3
"""The time that the cluster's controllers and the operator's caches get to follow a change."""
UNSEEN_TIMEOUT: Final = 10.0
"""The limit for a step while the operator is away, which fails if the operator is a webhook."""
LEASE_SECONDS: Final = 15
HELPER: Final = "helper"
"""The name of a fault that only supports a plan, and so need not hit anything."""
# These weaknesses have no fixed release, so failing for them would fail every kopf operator.
KOPF_LOSES_STATUS: Final = (
    "kopf marks a change as handled before it writes the handler's status, and a crash in between "
    "loses that status. No handler of changes can avoid it, so it is not counted as a bug; a "
    "handler of @kopf.on.resume can write the status again."
)
KOPF_STALLS: Final = (
    "when the reply to the patch that adds its finalizer is lost, kopf ignores the object until "
    "its next change. No handler can avoid it, so it is not counted as a bug."
)


def _action(method: Callable[..., Awaitable[Step | None]], *arguments: Any, **more: Any) -> Action:
    """A step that awaits a method, and is named after it."""
    name = " ".join([*method.__name__.strip("_").split("_"), *map(str, arguments)])
    return Action(name, partial(method, *arguments, **more))


class PlanSteps:
    """Generates the steps of one plan. Its async methods are the actions among them."""

    def __init__(self, comparer: Comparer, plan: OperatorPlan) -> None:
        self._comparer, self._plan = comparer, plan
        self._trial, self._reference = comparer.trial, comparer.reference
        self._history, self._spec = comparer.trial.history, comparer.trial.spec
        self._old_holders: set[str] = set()

    def __iter__(self) -> Iterator[Step]:
        plan, deletion = self._plan, self._spec.deletion
        self._trial.world.may_exit |= plan.step == 0  # a kubelet repeats a start that fails
        yield from self._undisturbed(0, plan.step - 1)
        next_step = plan.last_step + 1
        if plan.perturbation == "zombie-leader":
            yield from self._zombie()
            next_step += 1
        elif plan.perturbation == "time-travel":
            yield from self._time_travel()
        elif plan.perturbation == "restart":
            yield from self._undisturbed(plan.step, plan.step)
            yield from (self._inject("absence"), Heal(), _action(self._recover))
        elif plan.perturbation in ("absence", "coalesced-events") or plan.more_steps:
            yield from self._missed_steps()
        else:
            yield from self._at_request()
        last_step = min(max(deletion, plan.last_step + 1), deletion + 1)
        yield from self._undisturbed(next_step, last_step)

    def _undisturbed(self, first: int, last: int) -> Iterator[Step]:
        for step in range(first, last + 1):
            yield self._trial.act(step)
            yield from [_action(self._wait_for_operator)] if step == 0 else []
            yield _action(self._comparer.settle, step)

    def _inject(self, perturbation: str, name: str = "", **options: Any) -> Inject:
        account = self._spec.service_account
        return Inject(ApiFault(perturbation=perturbation, identity=account, **options), name)

    def _planned_faults(self) -> list[Inject]:
        account = self._spec.service_account
        return [Inject(attrs.evolve(fault, identity=account)) for fault in self._plan.faults]

    def _give_up(self, result: Literal["untriggered", "skipped"], reason: str) -> NoReturn:
        self._doubt(result, reason)
        self._trial.stop()

    def _doubt(self, result: Literal["untriggered", "skipped"], reason: str) -> None:
        self._trial.journal.write(Finding(self._trial.now(), result, "inconclusive", reason))

    def _note(self, text: str) -> None:
        self._trial.journal.write(Note(self._trial.now(), text))

    async def _wait_for_operator(self) -> None:
        if not await self._comparer.wait_until_at_work():
            self._doubt("untriggered", "a new process of the operator did not read its objects")

    async def _recover(self) -> None:
        """Judge the last step of the perturbation, after waiting longer for a late mistake."""
        plan, reference = self._plan, self._reference
        is_restarted = len(self._history.processes) > 1
        if is_restarted or plan.step == 0:
            await self._wait_for_operator()
        hold = max(0.5, 2 * reference.longest_pause) * (2 if is_restarted or plan.more_steps else 1)
        hold = max(min(hold, reference.quiet) * slowness(), HOLD_SECONDS)
        await self._comparer.settle(plan.last_step, hold, restart=plan.perturbation == "restart")
        self._trial.world.may_exit = self._spec.may_exit
        tolerated = self._comparer.compare(plan.last_step).tolerated
        if plan.perturbation == "crash-after-write" and any(d.kind == "field" for d in tolerated):
            self._note(KOPF_LOSES_STATUS)
        for span in self._trial.recorded().faults:
            if span.fault.name != HELPER and not any(each.effective for each in span.evidence):
                self._give_up("skipped", "its fault hit no request and no event of a watch")

    # A fault that fires at a request, or at once, during one step

    def _at_request(self) -> Iterator[Step]:
        faults = self._plan.faults
        yield _action(self._label_objects_of_conflicts)
        yield from self._planned_faults()
        if any(fault.perturbation == "broken-watch" for fault in faults):
            yield _action(self._trial.watch, REACTION_SECONDS)
        yield from (self._trial.act(self._plan.step), _action(self._wait_for_trigger))
        yield from (_action(self._trial.watch, max(f.lasts or 0.0 for f in faults)), Heal())
        if self._plan.perturbation in ("lost-reply", "refusal"):
            yield _action(self._wait_for_retry)
        yield _action(self._recover)

    async def _label_objects_of_conflicts(self) -> None:
        for fault in self._plan.faults:
            if (fault.perturbation, fault.change, fault.verb) == ("conflict", "label", "update"):
                for ref in list(self._history.objects):
                    if ref.resource == fault.resource and fnmatchcase(ref.path, fault.object):
                        await self._trial.world.patch(ref, {"labels": {EARLIER: "1"}})
                await self._trial.watch(REACTION_SECONDS)

    async def _wait_for_trigger(self) -> None:
        """Wait for the request that triggers the fault, or until the operator finishes the step."""
        trial, comparer, requests = self._trial, self._comparer, self._history.requests
        awaited = {fault.perturbation for fault in self._plan.faults if fault.has_trigger}

        def has_fired() -> bool:
            return awaited <= {name for each in requests for name in each.faults}

        def is_finished() -> bool:
            is_quiet = trial.quiet_for > 2 * self._reference.quiet * slowness()
            state, _, tolerated = comparer.compare(self._plan.step)
            return is_quiet and comparer.is_at_work() and not (state or tolerated)

        await trial.wait_until(lambda: requests, START_SECONDS)
        await trial.wait_until(lambda: has_fired() or is_finished(), self._spec.patience)
        if not has_fired():
            self._give_up("untriggered", NOT_FIRED)

    async def _wait_for_retry(self) -> None:
        """Wait for the retry of a failed write. Touch the object if kopf stalls on it."""
        trial, history = self._trial, self._history
        failed = [each for each in history.requests if each.faults][-1]
        ref = ref_of(failed)
        since = failed.time + 1e-6
        await trial.wait_until(lambda: history.work(since), RETRY_SECONDS)
        finalizers = history.objects.get(ref, {}).get("metadata", {}).get("finalizers", ())
        fields = (f for r in self._reference.requests(self._plan.step)[0] for f in r.changes)
        is_kopf = "kopf" in "".join(finalizers) or any(map(KOPF_RECORD.fullmatch, fields))
        is_refused = any(ref_of(r) == ref and r.status == 422 for r in history.since(since))
        if is_kopf and is_refused and "metadata.finalizers" in failed.changes:
            now = trial.now()
            quiet = self._reference.quiet * slowness()
            if not await trial.wait_until(lambda: history.writes(now), quiet):
                self._note(KOPF_STALLS)
                await trial.world.patch(ref, {"annotations": {"kopf.zalando.org/touch-dummy": "1"}})

    # Steps that the operator does not see, since it is down or gets no events

    def _missed_steps(self) -> Iterator[Step]:
        plan = self._plan
        yield from [self._inject("absence")] if plan.perturbation == "absence" else []
        yield from self._planned_faults()
        for step in range(plan.step, plan.last_step + 1):
            yield self._trial.act(step, UNSEEN_TIMEOUT)
            yield _action(self._trial.watch, round(REACTION_SECONDS * slowness(), 2))
        yield from [_action(self._tolerate_missed_step)] if plan.more_steps else []
        yield from (Heal(), _action(self._recover))

    async def _tolerate_missed_step(self) -> None:
        """Excuse what the operator would have reported or recorded of a step that it missed."""
        views, plan = self._reference.views, self._plan
        before, missed = (views[step][0].objects for step in (plan.step - 1, plan.last_step - 1))
        records = (key for key in missed if len(missed[key]) > len(before.get(key, ())))
        self._comparer.missed, self._comparer.optional = True, frozenset(records)

    # A new process reads the moment before a deletion, when the name is in use again

    def _time_travel(self) -> Iterator[Step]:
        plan, reference = self._plan, self._reference
        quiet = round(reference.quiet * slowness(), 2)
        yield from self._undisturbed(plan.step, plan.last_step)
        # The other resources stay in the past until the workload's have caught up. Otherwise even
        # a correct operator would see an old, deleted owner beside the children of the new one.
        for resource in reference.reads("watch", [0]) - {r.resource for r in reference.workload}:
            yield self._inject("lagging-watch", HELPER, watches=resource)
        yield from (_action(self._travel_back), _action(self._wait_for_operator))
        yield from (_action(self._trial.watch, quiet), Heal("travel"))
        yield from (_action(self._trial.watch, quiet / 2), Heal(), _action(self._recover))

    async def _travel_back(self) -> Step:
        history, step = self._history, self._plan.step
        earlier, since = history.checkpoints[step - 1][1], history.checkpoints[step][0].since
        deletions = [each for each in history.writes(since) if each.effect == "deleted"]
        if not deletions:
            self._give_up("untriggered", NOT_FIRED)
        before = max(int(obj["metadata"]["resourceVersion"]) for _, obj in earlier.by_uid.values())
        revision = before if self._plan.before_step else deletions[0].revision - 1
        return self._inject("time-travel", "travel", revision=revision)

    # The leader is frozen until a second replica has done a step

    def _zombie(self) -> Iterator[Step]:
        trial, step = self._trial, self._plan.step
        yield from (self._inject("zombie-leader"), _action(trial.watch, REACTION_SECONDS))
        yield _action(self._replace_leader)
        yield from self._undisturbed(step, step)
        yield _action(self._check_identities)
        yield from (Heal(), _action(self._wait_until_old_leader_exits), _action(self._recover))
        yield from (
            _action(self._test_old_leader, step + 1),
            _action(self._comparer.settle, step + 1),
        )

    async def _test_old_leader(self, step: int) -> Step:
        """Let only the old leader react to a step, which shows whether it has stepped down."""
        trial = self._trial
        if self._reference.serves_webhooks and trial.world.replicas[0].returncode is not None:
            return trial.act(step)  # it has stepped down, and the new one must answer webhooks
        wait = _action(self._wait_until_old_leader_exits, round(min(slowness(), 2.0), 2))
        return Sequence(
            (self._inject("zombie-leader"), trial.act(step, UNSEEN_TIMEOUT), wait, Heal())
        )

    def _leases(self, field: str) -> set[Any]:
        """The values that a field of the spec has in the operator's Leases."""
        written = {ref_of(each) for each in self._history.requests if each.effect}
        specs = (obj.get("spec", {}) for ref, obj in self._history.locks.items() if ref in written)
        return {spec[field] for spec in specs if spec.get(field)}

    async def _replace_leader(self) -> None:
        self._old_holders = self._leases("holderIdentity")
        await self._trial.world.add_replica(self._spec.run, self._spec.directory)
        await self._wait_for_operator()

    async def _check_identities(self) -> None:
        if self._old_holders & self._leases("holderIdentity"):
            self._give_up("skipped", "its replicas have one identity: use POD_NAME in it")

    async def _wait_until_old_leader_exits(self, seconds: float = 0.0) -> None:
        lease = max(self._leases("leaseDurationSeconds"), default=LEASE_SECONDS)
        old, seconds = self._trial.world.replicas[0], seconds or min(lease + 1, self._spec.patience)
        await self._trial.wait_until(lambda: old.returncode is not None, seconds)
