"""Checks that each load succeeds again after healing, and limits container restarts. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from attrs import evolve, frozen

from k8slite.grammar.fields import NAME, at, integer, option
from k8slite.lab.checkers.application.replicas import (
    STREAK_MAX,
    STREAK_SECONDS,
    broken_replicas,
    has_recovered,
    replicas_of,
    streak_of,
)
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.crashes import crash_in_app, crashes
from k8slite.lab.checkers.limits.limit import Outage
from k8slite.lab.checkers.loads import (
    Scope,
    error_count_text,
    errors_text,
    load_subject,
    loads_named,
    op_text,
)
from k8slite.lab.checkers.windows import Expectation, intervals, window_text
from k8slite.lab.journal import AppState, Health, Journal, LoadEnded, LoadStarted, Op, measures
from k8slite.lab.journal.application_records import LastError
from k8slite.lab.journal.replies import Failure
from k8slite.lab.journal.service_records import TRACKS_PODS, ServiceEndpoints
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Result, Subject, Violation
from k8slite.lab.kits.service.restarts import causes_of, unrequested_restarts
from k8slite.lab.targets.apps import App, require_app

PODS_UNKNOWN: Final = (
    "the replicas were not checked one by one, because this proxy mode hides which pod answered"
)


class Serving(Checker):
    kind = "serving"
    always = True
    timed = True

    def check(self, journal: Journal) -> Iterator[Check]:
        for load in journal.of(LoadStarted):
            ops = Scope(journal, load.load, ()).ops
            if ops:  # the check of the run's load tells of one that sent nothing
                check = self._check_load(journal, load, ops)
                expects_pods = load.options.get(TRACKS_PODS) and "via" not in load.options
                if expects_pods and not any(op.pod for op in ops):
                    is_relevant = journal.hit_pods or any(op.outcome != "ok" for op in ops)
                    check = evolve(check, caveat=PODS_UNKNOWN) if is_relevant else check
                if check.result is Result.PASS and (doubt := _only_redirects(load, ops)):
                    check = self.conclude("", (), check.measurements, doubt, cause=Cause.UNTESTED)
                remark = errors_text(ops)
                if remark and check.result is Result.PASS:
                    remark = f"recovered from {error_count_text(ops)}"
                yield evolve(
                    check,
                    name=f"{self.kind}/{load.load}",
                    subject=load_subject(journal, load.load),
                    remark=remark,
                )

    def _check_load(self, journal: Journal, load: LoadStarted, ops: Sequence[Op]) -> Check:
        permanent = (each for each in Outage.entries(journal) if each.is_permanent)
        if any(load.load in loads_named(journal, each.load) for each in permanent):
            return self.skip("an outage until the end is expected")
        recovery = journal.phase("recovery")
        if recovery is None:
            return self.skip("the run ended before healing")
        healed = max((span.end for span in journal.faults), default=recovery - STREAK_SECONDS)
        after = [op for op in ops if op.t >= recovery] or [op for op in ops if op.t >= healed]
        measured = [Measurement(measures.REQUESTS, len(ops))]
        if not after:
            return self.conclude(
                "", (), measured, "no request was due after healing; raise the rate"
            )
        good = [op.outcome == "ok" for op in after]
        ready = _ready_pods(journal, load)
        broken = broken_replicas(_seen_before_stop(journal, load, after), ready) if ready else []
        if any(op.outcome != "ok" and op.end < (journal.phase("steps") or 0.0) for op in ops):
            # A service that has always had some errors need not become flawless.
            broken = [replica for replica in broken if replica.streaks == [0]]
        # Journals of earlier releases end soon after the first success.
        if not broken and (has_recovered(after, load.rate) or (good[-1] and good == sorted(good))):
            check = self.conclude(f"{load.load} succeeds again after healing", (), measured)
            if untested := [pod for pod, got in replicas_of(after, ready) if not got]:
                count = f"{len(untested)} of {len(ready)} ready pods"
                check = evolve(check, caveat=f"{count} got no request after healing")
            last = good[-streak_of(load.rate) :]
            caveat = f"requests of {load.load} were still failing at the end"
            return check if last == sorted(last) else evolve(check, caveat=caveat)
        failed = [op for op in after if op.outcome != "ok"]
        first = ops.index(failed[0])
        while first and ops[first - 1].outcome != "ok":  # the outage may be older than the healing
            first -= 1
        count = f"{len(failed):,} of {len(after):,} requests"
        explanation, cause = _explanation(journal, load, failed)
        text = f"{count} failed after healing: {explanation}"
        if pods := [replica.pod.partition("/")[2] for replica in broken if replica.pod]:
            who = pods[0] if len(pods) == 1 else f"{len(pods)} of {len(ready)} ready pods"
            text += f"; {who} did not serve again"
        if cause is None and not broken and _failed_after_stop(journal, load, after):
            doubt = f"it had recovered, but its very last requests failed: {explanation}"
            return self.conclude("", (), measured, doubt)
        # What failed only at first, while a dependency was returning, is not why this check fails.
        lasting = [op for _, got in broken for op in got[len(got) // 2 :] if op.outcome != "ok"]
        violation = Violation(
            ops[first].end, text, [op_text(ops[first])], cause=cause, requests=lasting or failed
        )
        check = self.conclude("", [violation], measured)
        if not journal.completed or any(each.problems for each in journal.of(Health)[-1:]):
            doubted = check.doubted("the cluster itself had not recovered", None)
            return evolve(doubted, violation=None)
        return check


def _only_redirects(load: LoadStarted, ops: Sequence[Op]) -> str:
    """Describe a load that never got past a redirect, such as one to a login page, or return ""."""
    statuses = {op.reply.status or 0 for op in ops if op.outcome == "ok"}
    if load.options.get("status") or {status // 100 for status in statuses} != {3}:
        return ""
    return (
        f"every response to {load.load} was a redirect ({' or '.join(map(str, sorted(statuses)))}),"
        " which is not followed: request the final path (--path), or expect that status (--status)"
    )


def _stop_of(journal: Journal, load: LoadStarted) -> float:
    return next((ended.t for ended in journal.of(LoadEnded) if ended.load == load.load), math.inf)


def _ready_pods(journal: Journal, load: LoadStarted) -> Sequence[str]:
    """The endpoints of a load's Service when the load stopped. Runs of 1.4 did not await them."""
    service = load.options.get(TRACKS_PODS) and load.options.get("service")
    stopped = _stop_of(journal, load)
    states = [s for s in journal.of(ServiceEndpoints) if s.service == service and s.t <= stopped]
    return states[-1].pods if states else ()


def _seen_before_stop(journal: Journal, load: LoadStarted, ops: Sequence[Op]) -> list[Op]:
    """The requests on which the runner has based its decision to stop."""
    stopped = _stop_of(journal, load)
    oldest = min((op.t for op in ops if op.end > stopped), default=math.inf)
    return [op for op in ops if op.t < oldest]


def _failed_after_stop(journal: Journal, load: LoadStarted, ops: Sequence[Op]) -> bool:
    """Whether the load had recovered when it was stopped, so that it got no time to do so again."""
    stopped = _stop_of(journal, load)
    oldest = min((op.t for op in ops if op.end > stopped), default=math.inf)
    return has_recovered([op for op in ops if op.end <= stopped], load.rate, oldest)


def _explanation(
    journal: Journal, load: LoadStarted, failed: Sequence[Op]
) -> tuple[str, Cause | None]:
    """The error that best explains why a load has not recovered, and its cause."""
    if crash := crash_in_app(journal, load.app):
        return crash.text, Cause.BROKEN
    error = _error_of_pod(journal, load) or _prevailing_error(failed)
    if not load.app and load_subject(journal, load.load) is Subject.APPLICATION:
        # It is not known which pods serve this load, so its own error is told as well.
        for crash in journal.derived(crashes):
            if crash.pod in journal.hit_pods:
                return f"{error}; {crash.text}", Cause.BROKEN
    return error, None


def _error_of_pod(journal: Journal, load: LoadStarted) -> str:
    """The leader's error, or else one that is not the routine refusal of followers, or else ""."""
    healed = journal.phase("recovery") or 0.0
    errors = [each for each in journal.of(LastError) if each.load == load.load and each.t >= healed]
    states = [each for each in journal.of(AppState) if each.app == load.app]
    for each in reversed(errors):
        if states and each.pod in states[-1].leaders:
            return f"{each.error} (at the leader {each.pod.partition('/')[2]})"
    for each in reversed(errors):
        if not each.routine:
            return f"{each.error} (at {each.pod.partition('/')[2]})"
    return ""


def _prevailing_error(failed: Sequence[Op]) -> str:
    """The most frequent of the last errors. A full queue of the runner only follows from them."""
    sent = [op for op in failed if op.failure is not Failure.NOT_SENT] or failed
    errors = Counter(op.error or op.outcome for op in reversed(sent[-STREAK_MAX:]))
    return errors.most_common(1)[0][0]


@frozen(kw_only=True)
class Restarts(Expectation):
    """Limits the restarts after crashes, failed liveness probes and OOM kills."""

    kind = "restarts"
    short = "max"
    timed = True
    most: int = option(integer(0, 10**6), "the maximum number of restarts", key="max")
    of: str = option(NAME, "an application (default: all pods)", "")

    def check_apps(self, apps: Mapping[str, App]) -> None:
        if self.of:
            with at("of"):
                require_app(apps, self.of, needs_leader=False)

    def check(self, journal: Journal) -> Check:
        pods = {pod for each in journal.of(AppState) if each.app == self.of for pod in each.pods}
        parts = intervals(journal, self.window)
        seen = [
            each
            for each in journal.derived(unrequested_restarts)
            if (each.pod in pods or not self.of) and any(a <= each.t < b for a, b in parts)
        ]
        count = "1 container restart" if len(seen) == 1 else f"{len(seen)} container restarts"
        text = f"{count} that no fault requested{window_text(self.window)}"
        found = [Violation(e.t, text, diagnoses=causes_of(seen)) for e in seen[self.most :][:1]]
        measured = [Measurement("restarts", len(seen), limit=self.most)]
        claim = f"within the limit: {text}" if seen else text
        return self.conclude(claim, found, measured, "" if parts else "its window never opened")
