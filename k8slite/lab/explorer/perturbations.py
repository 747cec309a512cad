"""Carries out a plan: the steps of the workload, with a perturbation during some of them."""

from __future__ import annotations

import time
from collections.abc import Callable
from fnmatch import fnmatchcase
from typing import Any, Final

from k8slite.lab.explorer.differences import Difference
from k8slite.lab.explorer.frameworks import (
    LOSES_STATUS,
    excuse_lost_status,
    wake_if_stalled,
)
from k8slite.lab.explorer.history import ref_of
from k8slite.lab.explorer.judged import JudgedRun
from k8slite.lab.explorer.oracles import Violated
from k8slite.lab.explorer.reference import is_incidental
from k8slite.lab.explorer.subject import START_SECONDS, Plan
from k8slite.lab.explorer.trial import Refused, slowness
from k8slite.lab.explorer.views import EARLIER
from k8slite.lab.faults.api_faults import ApiFault

__all__ = ["NoEffect", "NotTriggered", "carry_out"]

RETRY_SECONDS: Final = 6.0
"""How long the retry of a failed write is awaited although all looks right."""
GARBAGE_SECONDS: Final = 0.3
"""The time that the cluster's own controllers get between two steps."""
LEASE_SECONDS: Final = 15


class NotTriggered(Exception):
    """The request that fires the plan's fault was not made."""


class NoEffect(Exception):
    """The perturbation cannot reach this operator, for the reason in the message."""


def carry_out(run: JudgedRun, plan: Plan) -> None:
    """Raises Violated, NotTriggered, NoEffect, Cancelled."""
    subject = run.trial.subject
    for step in range(plan.step):
        _undisturbed(run, step)
    run.is_disturbed = True
    run.trial.may_exit |= plan.step == 0  # a start that fails is repeated, as by a kubelet
    try:
        _PERTURBATIONS.get(plan.perturbation, _triggered)(run, plan)
    except Refused as error:  # by a webhook of the operator, which is away
        raise NoEffect(str(error)) from None
    run.effects_oracle, run.trial.may_exit = "same-effects", subject.may_exit
    end = min(max(subject.deletion, plan.last_step + 1), subject.deletion + 1)
    for step in range(plan.last_step + 1, end + 1):
        _undisturbed(run, step)


def _undisturbed(run: JudgedRun, step: int) -> None:
    run.act(step)
    if step == 0:
        run.wait_until_at_work(0)
    run.settle(step)


def _recover(run: JudgedRun, plan: Plan, *, restarted: bool = False) -> None:
    """Judge the last step of the perturbation. A mistake gets the time to be made."""
    run.healed_in, reference = plan.last_step, run.reference
    hold = max(0.5, 2 * reference.longest_pause) * (2 if restarted else 1)
    run.settle(plan.last_step, min(hold, reference.quiet) * slowness())


def _restart(run: JudgedRun) -> None:
    run.trial.kill()
    first_request = len(run.trial.history.requests)
    run.trial.restart()
    run.wait_until_at_work(first_request)


def _fault(perturbation: str, **options: Any) -> ApiFault:
    return ApiFault(perturbation=perturbation, identity="operator", **options)


def _fire(run: JudgedRun, plan: Plan) -> int:
    """Do the plan's step until its faults have fired. Returns the index of the last trigger."""
    trial, requests = run.trial, run.trial.history.requests
    for fault in plan.faults:
        if (fault.perturbation, fault.change, fault.verb) == ("conflict", "label", "update"):
            for ref in list(trial.history.objects):
                path = "/".join(filter(None, (ref.namespace, ref.name)))
                if ref.resource == fault.resource and fnmatchcase(path, fault.object):
                    trial.mark(ref, "labels", EARLIER)
            trial.watch_for(GARBAGE_SECONDS)
    awaited = {fault.perturbation for fault in plan.faults if fault.has_trigger}
    first_request = len(requests)
    for fault in plan.faults:
        trial.inject(fault)
    if any(fault.perturbation == "broken-watch" for fault in plan.faults):
        trial.watch_for(GARBAGE_SECONDS)
    run.act(plan.step)

    def has_fired() -> bool:
        return awaited <= {name for each in requests[first_request:] for name in each.faults}

    def is_over() -> bool:
        is_at_work = run.reference.is_at_work(requests)
        is_quiet = trial.quiet_for > 2 * run.reference.quiet * slowness()
        return has_fired() or (is_at_work and is_quiet and not run.compare(plan.step)[0])

    run.wait_until(lambda: trial.has_begun, START_SECONDS)
    run.wait_until(is_over, trial.subject.patience)
    if not has_fired():
        raise NotTriggered
    return max((index for index, each in enumerate(requests) if each.faults), default=0)


def _triggered(run: JudgedRun, plan: Plan) -> None:
    """A fault that the API server fires and ends by itself."""
    if plan.more_steps:
        return _miss_events(run, plan)
    trial, requests = run.trial, run.trial.history.requests
    trigger = _fire(run, plan)
    lasts = max((fault.lasts or 0.0 for fault in plan.faults), default=0.0)
    run.wait_until(lambda: False, lasts)
    hits = trial.heal()
    if plan.perturbation in ("lost-reply", "refusal"):
        is_work = trial.history.is_work
        run.wait_until(lambda: any(map(is_work, requests[trigger + 1 :])), RETRY_SECONDS)
    if plan.perturbation == "lost-reply":
        wake_if_stalled(run, trigger, plan.step)
    if plan.step == 0:
        run.wait_until_at_work(0)
    _recover(run, plan)
    if not hits:
        raise NoEffect("none of its watches had an event")
    return None


def _crash(run: JudgedRun, plan: Plan) -> None:
    trigger = run.trial.history.requests[_fire(run, plan)]
    run.trial.kill()
    run.trial.heal()
    is_excused = excuse_lost_status(run, trigger)
    _restart(run)
    _recover(run, plan, restarted=True)
    if is_excused and any(each.kind == "field" for each in run.compare(plan.step)[0]):
        run.note = LOSES_STATUS


def _idle_restart(run: JudgedRun, plan: Plan) -> None:
    _undisturbed(run, plan.step)
    run.effects_oracle = "idempotent"
    _restart(run)
    _recover(run, plan, restarted=True)


def _act_unseen(run: JudgedRun, plan: Plan) -> None:
    """Do the plan's steps while the operator cannot follow."""
    if plan.more_steps:
        _allow_for_skipped_steps(run, plan)
    for step in range(plan.step, plan.last_step + 1):
        run.act(step)
        run.trial.watch_for(GARBAGE_SECONDS * slowness())


def _allow_for_skipped_steps(run: JudgedRun, plan: Plan) -> None:
    """An operator cannot report on a state that it never saw, or keep a record of it."""
    before, skipped = (run.reference.views[step][0] for step in (plan.step - 1, plan.last_step - 1))
    records = {k for k, v in skipped.objects.items() if len(v) > len(before.objects.get(k, ()))}
    run.counts = lambda each: (
        not (is_incidental(each.path) or (each.kind == "missing" and each.key in records))
    )


def _absence(run: JudgedRun, plan: Plan) -> None:
    run.trial.kill()
    _act_unseen(run, plan)
    _restart(run)
    _recover(run, plan, restarted=True)


def _miss_events(run: JudgedRun, plan: Plan) -> None:
    for fault in plan.faults:
        run.trial.inject(fault)
    _act_unseen(run, plan)
    hits = run.trial.heal()
    _recover(run, plan, restarted=True)
    if not hits:
        raise NoEffect("none of its watches had an event")


def _time_travel(run: JudgedRun, plan: Plan) -> None:
    """Show a new process the moment before a deletion, when the name is in use again."""
    trial, reference = run.trial, run.reference
    first_request, before = len(trial.history.requests), trial.history.revision
    for step in range(plan.step, plan.last_step + 1):
        _undisturbed(run, step)
    deletions = [each for each in trial.history.writes(first_request) if each.effect == "deleted"]
    if not deletions:
        raise NotTriggered
    present = {key for key in run.view().objects if "*" not in key.name}
    trial.kill()
    since = len(trial.history.requests)

    def counts(each: Difference) -> bool:
        """What an operator makes from old data, it can remove again. What it deletes is lost."""
        if each.kind != "deletions":
            return each.kind != "creations"
        deleted = {ref_of(r) for r in trial.history.writes(since) if r.effect == "deleted"}
        return each.key in present & deleted

    run.counts = counts
    revision = before if plan.before_step else deletions[0].revision - 1
    travel = trial.inject(_fault("time-travel", revision=revision))
    # The workload catches up first. Against its old state with new children, no cache can win.
    for resource in reference.reads("watch", [0]) - {ref.resource for ref in reference.workload}:
        trial.inject(_fault("lagging-watch", watches=resource))
    _restart(run)
    trial.watch_for(reference.quiet * slowness())
    trial.heal(travel)
    trial.watch_for(reference.quiet * slowness() / 2)
    trial.heal()
    _recover(run, plan)


def _zombie(run: JudgedRun, plan: Plan) -> None:
    """Freeze the leader until another has done the step. When it wakes, it must step down."""
    trial, history = run.trial, run.trial.history
    if run.slot.exclusive:
        raise NoEffect("two replicas cannot run on one machine")
    zombie, credential = trial.replicas[-1], history.requests[-1].credential
    specs = [lock.get("spec", {}) for lock in history.locks.values()]
    holders = {spec.get("holderIdentity") for spec in specs} - {None, ""}
    zombie.pause()
    trial.watch_for(GARBAGE_SECONDS)
    trial.expire_locks()
    first_request = len(history.requests)
    trial.start()
    run.wait_until_at_work(first_request)
    _undisturbed(run, plan.step)
    ours = {ref_of(each) for each in history.requests if each.effect} & history.locks.keys()
    if any(history.locks[ref].get("spec", {}).get("holderIdentity") in holders for ref in ours):
        raise NoEffect("its replicas have one identity: use POD_NAME or a random suffix")
    # Leases do not fence: until it notices, the old leader may do the same work again.
    run.counts = lambda each: each.kind not in ("creations", "deletions")
    zombie.resume()
    leases = [history.locks[ref].get("spec", {}).get("leaseDurationSeconds") for ref in ours]
    seconds = max(filter(None, leases), default=LEASE_SECONDS)
    run.wait_until(lambda: zombie.returncode is not None, min(seconds + 1, trial.subject.patience))
    _recover(run, plan)
    if zombie.returncode is None:
        _check_stepped_down(run, plan.step + 1, credential)


def _check_stepped_down(run: JudgedRun, step: int, credential: str) -> None:
    """Do the next step while only the old leader can react."""
    trial, history = run.trial, run.trial.history
    first_request = len(history.requests)
    trial.replicas[-1].pause()
    run.act(step)
    trial.watch_for(min(slowness(), 2.0))
    trial.replicas[-1].resume()
    woke = [each for each in history.requests if each.credential == credential and each.effect]
    leads = any(
        ref_of(r) in history.locks and r.time > time.time() - LEASE_SECONDS / 5 for r in woke
    )
    writes = [each for each in history.writes(first_request) if each.credential == credential]
    if writes and not leads:
        text = f"the former leader still writes without the Lease: {writes[0].action}"
        raise Violated("same-effects", text, signature="two writers")


_PERTURBATIONS: Final[dict[str, Callable[[JudgedRun, Plan], None]]] = {
    "crash-after-write": _crash,
    "restart": _idle_restart,
    "absence": _absence,
    "coalesced-events": _miss_events,
    "time-travel": _time_travel,
    "zombie-leader": _zombie,
}
