"""Runs the operator undisturbed, and waits after each step until nothing happens any more."""

from __future__ import annotations

import time
from typing import Final

from k8slite.lab.explorer.activity import Activity
from k8slite.lab.explorer.history import LOCKS
from k8slite.lab.explorer.oracles import Violated, is_hot, leftovers, violated_by
from k8slite.lab.explorer.reference import StepTrace, Trace
from k8slite.lab.explorer.subject import START_SECONDS
from k8slite.lab.explorer.trial import Setting, Trial, open_trial, slowness

__all__ = ["NoBaseline", "learn"]

PATIENT_FACTOR: Final = 6
"""One run waits so much longer after the first manifest, to notice what happens late."""
HOT_LOOP_SECONDS: Final = 10.0
REVISIONS_APART: Final = 7


class NoBaseline(Exception):
    """The operator does not work even without faults. The message is for the user."""


def learn(setting: Setting, number: int, quiet: float) -> Trace:
    """Make the undisturbed run with this number. Raises NoBaseline, Violated, Refused."""
    subject = setting.subject
    steps: list[StepTrace] = []
    with open_trial(setting) as trial:
        history = trial.history
        trial.shift_revisions(number * REVISIONS_APART)
        for step in range(len(subject.steps)):
            first_request = len(history.requests)
            trial.act(step)
            factor = PATIENT_FACTOR if (number, step) == (0, 1) else 1
            activity = _settle(trial, step, first_request, quiet * factor, quiet)
            if step == subject.deletion:
                _check_deletion(trial, steps)
            requests = [each for each in history.requests[first_request:] if history.is_work(each)]
            ticking = frozenset(activity.ticking())
            steps.append(StepTrace(history.snapshot(), requests, ticking, activity.longest_pause()))
        if not history.writes():
            why = "the operator has changed no object: does the workload have its kind?"
            raise NoBaseline(_explained(trial, why))
        locks = (r for r in history.requests if r.effect and not history.is_work(r))
        elects = any(r.resource in LOCKS for r in locks)
        return Trace(steps, frozenset(history.workload), elects)


def _explained(trial: Trial, why: str) -> str:
    refused = [str(each) for each in trial.history.requests if each.status in (401, 403)]
    return "\n".join([why, *refused[-3:], *trial.output()])


def _settle(trial: Trial, step: int, first_request: int, quiet: float, reaction: float) -> Activity:
    """Wait until the operator has been quiet. Without any write yet, it gets `reaction` more."""
    history, subject = trial.history, trial.subject
    action, text, _ = subject.steps[step]
    is_start = action in ("start", "restart")
    activity = trial.activity
    kinds_of_requests, busy_at = 0, time.monotonic()
    while True:
        trial.pause()
        trial.look()
        now = time.monotonic()
        if (code := trial.exit_code()) is not None:
            why = f"the operator ended with exit code {code} during {text}"
            if step == 0:
                raise NoBaseline(_explained(trial, why))
            raise Violated("alive", why, trial.output())
        waited = now - activity.begun
        work = (each for each in history.requests[first_request:] if history.is_work(each))
        kinds = len({(each.verb, each.resource) for each in work})
        if kinds > kinds_of_requests:
            kinds_of_requests, busy_at = kinds, now
        if is_start and not kinds:
            if waited > max(subject.patience, START_SECONDS):
                raise NoBaseline(_explained(trial, "the operator asks the API for no object"))
            continue
        is_looping = is_hot(history, time.time())
        needed = quiet + (0 if is_start or history.writes(first_request) else reaction)
        if not is_looping and now - max(activity.last, busy_at) >= needed * slowness():
            return activity
        limit = HOT_LOOP_SECONDS if is_looping else max(subject.patience, 5 * needed)
        if now - busy_at > limit:
            why = f"it is still writing {waited:.0f} s after {text}"
            raise Violated("settles", why, history.repeated_writes(first_request))


def _check_deletion(trial: Trial, steps: list[StepTrace]) -> None:
    """Give the deletion all patience before its leftovers count. Raises Violated."""
    history, subject = trial.history, trial.subject
    deadline = time.monotonic() + subject.patience
    start, before, workload = steps[0].snapshot, steps[-1].snapshot, list(history.workload)
    while left := leftovers(start, before, history.snapshot(), workload, subject.ignore):
        if time.monotonic() > deadline:
            raise violated_by("clean-deletion", left, ())
        trial.watch_for(1.0)
