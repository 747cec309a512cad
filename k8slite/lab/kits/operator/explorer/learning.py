"""Runs the operator without faults, waiting for the cluster to settle after each step."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from k8slite.lab.checkers.object_history import LOCKS
from k8slite.lab.journal import Step
from k8slite.lab.kits.operator.explorer.findings import Bug, is_webhook_failure
from k8slite.lab.kits.operator.explorer.reference import StepTrace, Trace
from k8slite.lab.kits.operator.explorer.trial import Trial, slowness
from k8slite.lab.kits.operator.oracles import audit, is_looping, leftovers
from k8slite.lab.scenario import steps as s
from k8slite.lab.worlds.fixtures.operators import START_SECONDS
from k8slite.lab.worlds.fixtures.start_failures import Cause, cause_of

PATIENT_FACTOR: Final = 6
"""The factor on one run's wait after the first manifest, to notice what happens late."""
LOOP_PATIENCE: Final = 10.0
"""For how many seconds the operator may write in a loop."""
REVISIONS_APART: Final = 7
WEBHOOK_SECONDS: Final = 15.0
"""How long an operator at rest may take to listen for its webhooks, and a step that needs them."""


class NoBaseline(Exception):
    """The operator does nothing that a plan could disturb. The message is for the user."""

    def __init__(self, message: str, cause: Cause | None = None) -> None:
        super().__init__(message)
        self.cause = cause


class FailsWithoutFault(Exception):
    """An oracle is violated in an undisturbed run."""

    def __init__(self, bug: Bug) -> None:
        super().__init__(str(bug))
        self.bug = bug


async def learn(
    trial: Trial, number: int, quiet: float, on_step: Callable[[str], None] = lambda _: None
) -> Trace:
    """Make the undisturbed run with this number. `on_step` is told each step that has settled.

    Raises NoBaseline, FailsWithoutFault, and ValueError if a manifest is refused.
    """
    spec, history = trial.spec, trial.history
    traces: list[StepTrace] = []

    async def settle(step: int) -> None:
        factor = PATIENT_FACTOR if (number, step) == (0, 1) else 1
        at_rest = await _comes_to_rest(trial, step, quiet * factor, quiet)
        if trial.webhook_problem and await _comes_to_listen(trial, step):
            at_rest = await _comes_to_rest(trial, step, quiet, quiet)
        if at_rest and step == spec.deletion:
            await trial.wait_until(lambda: not leftovers(history, spec.ignore), spec.patience)
        trial.record(trial.checkpoint(step)._replace(at_rest=at_rest))
        activity, snapshot = trial.activity, history.checkpoints[-1][1]
        requests = history.work(activity.begun)
        traces.append(StepTrace(snapshot, requests, activity.ticking(), activity.longest_pause()))
        on_step(spec.steps[step].text)

    # Runs must not share resource versions, or a copy of one would look like a fixed value.
    for each in range(number * REVISIONS_APART):
        await trial.world.call(trial.world.cluster.record_requests, f"nobody-{each}")
    steps: list[s.Step] = []
    timeout = 2 * WEBHOOK_SECONDS if trial.world.webhooks else START_SECONDS
    for step, (_, text, _) in enumerate(spec.steps):
        steps.append(trial.act(step, timeout))
        steps.append(s.Action(f"settle after {text}", partial(settle, step)))
    journal = await trial.run("an undisturbed run", steps)
    for failed in (each for each in journal.of(Step) if each.error):
        raise _error_of(trial, f"{failed.text}: {failed.error}")
    if violated := audit(journal).violated:
        during = f" during {spec.steps[len(traces)].text}" if violated.oracle == "alive" else ""
        if during and not traces:
            raise _no_baseline(trial, violated.text + during)
        sentence, lines = f"Without any fault, {violated.text}{during}.", violated.diff
        if violated.oracle == "clean-deletion":
            sentence += " If the operator keeps an object by design, pass --ignore RESOURCE/NAME."
        content = trial.content.getvalue()
        raise FailsWithoutFault(
            Bug(violated.oracle, sentence, lines or trial.output(), journal=content)
        )
    if not any(request.effect for trace in traces[1:-1] for request in trace.requests):
        why = (
            "the operator has changed no object for the workload: does the workload contain the "
            "kind that the operator manages?"
        )
        raise _no_baseline(trial, why)
    locking = (r for r in history.requests if r.effect and not history.is_work(r))
    elects_leader = any(r.resource in LOCKS for r in locking)
    serves_webhooks = bool(trial.world.webhooks) and not trial.webhook_problem
    return Trace(traces, frozenset(history.workload), elects_leader, serves_webhooks)


def _error_of(trial: Trial, failure: str) -> Exception:
    """The error for a refused manifest: NoBaseline if the operator is to blame, else ValueError."""
    if not is_webhook_failure(failure):
        return ValueError(failure)
    if not trial.world.replicas:
        return ValueError(
            f"{failure}; move objects that need the operator's webhooks to the workload"
        )
    return _no_baseline(trial, f"{trial.webhook_problem or 'its webhooks fail'}; {failure}")


def _no_baseline(trial: Trial, why: str) -> NoBaseline:
    refused = [str(each) for each in trial.history.requests if each.status in (401, 403)]
    cause = cause_of(trial.world.replicas[-1].output())
    why += f"; {cause.advice}" if cause else ""
    return NoBaseline("\n".join([why, *refused[-3:], *trial.output()]), cause)


async def _comes_to_listen(trial: Trial, step: int) -> bool:
    """Whether the operator listens for its webhooks. A new process gets some time for that."""
    is_start = trial.spec.steps[step].action in ("start", "restart")
    seconds = WEBHOOK_SECONDS * slowness() if is_start else 0.0
    return await trial.wait_until(lambda: not trial.webhook_problem, seconds)


async def _comes_to_rest(trial: Trial, step: int, quiet: float, reaction: float) -> bool:
    """Wait until nothing has happened for `quiet` seconds, and `reaction` more before any write.

    A new kind of request counts as something happening, since a start may consist only of reads.
    """
    history, spec, began = trial.history, trial.spec, trial.activity.begun
    is_start = spec.steps[step].action in ("start", "restart")
    patience = max(spec.patience, START_SECONDS)
    if is_start and not await trial.wait_until(lambda: history.work(began), patience):
        raise _no_baseline(trial, "the operator asks the API for no object")
    while True:
        await trial.poll()
        first_times = {(r.verb, r.resource): r.time for r in reversed(history.work(began))}
        since_new_kind = trial.now() - max(first_times.values(), default=began)
        needed = quiet + (0 if is_start or history.writes(began) else reaction)
        loops = is_looping(history, trial.now())
        if not loops and min(trial.quiet_for, since_new_kind) >= needed * slowness():
            return True
        if since_new_kind > (LOOP_PATIENCE if loops else max(spec.patience, 5 * needed)):
            return False
