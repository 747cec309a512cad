"""Derives the right verdict from a program's own log. It shares no code with k8slite.

A pod may work until it releases its Lease, or until one Lease duration after its last successful
renewal. A frozen pod has one more duration after it wakes up. Work is logged before it is sent,
so a request in flight is never late.
"""

from itertools import pairwise
from typing import NamedTuple

CLOSE_SECONDS = 0.5
"""The log and the API server see a request at different times, so less lateness proves nothing."""
CLOSE_VACANCY_SECONDS = 2.0
"""The log shows the last renewal before a fault, but not the fault."""


class Truth(NamedTuple):
    result: str
    """Either "pass" or "fail", or "unknown" if the log does not decide it."""
    causes: dict[str, float]
    """The seconds by which the program broke each rule."""


def _late_work(events, lease_seconds, may_freeze):
    """Yield the time, cause and lateness of one pod's work."""
    cause, allowed = "workWithoutLease", events[0].t
    for previous, event in pairwise([events[0], *events]):
        has_woken = may_freeze and event.t - previous.t > lease_seconds * 0.75
        if event.kind == "renewed":
            was_leading = cause == "stopsLate"
            cause = "keepsWorking" if has_woken and was_leading else "stopsLate"
            allowed = event.t + lease_seconds
        elif event.kind == "released":
            cause, allowed = "releasesEarly", event.t
        elif event.kind == "started":
            cause, allowed = "workWithoutLease", max(allowed, event.t)
        elif has_woken and cause == "stopsLate":
            cause, allowed = "keepsWorking", event.t + lease_seconds
        if event.kind == "working" and event.t > allowed:
            yield event.t, cause, event.t - allowed


def _foreign_releases(events, lease_seconds):
    writes = [event for event in events if event.kind in ("renewed", "released")]
    for held, write in pairwise(writes):
        if (held.kind, write.kind) == ("renewed", "released") and held.pod != write.pod:
            yield write.t, "releasesOthersLease", held.t + lease_seconds - write.t


def _takeover_limit(lease_seconds):
    return lease_seconds + max(lease_seconds, 10)


def _vacancies(events, lease_seconds, test, end):
    """Yield the takeovers that exceeded the documented limit.

    All programs exit when they lose the Lease, so the cause is never `leftElection`.
    """
    limit = _takeover_limit(lease_seconds)
    # A test first waits for a leader, which is no takeover: its pods may have just been replaced.
    times = [*(event.t for event in events if event.kind == "renewed" and event.t > 0), end]
    # Nobody can lead while the API is down or too slow, so only the end of those tests counts.
    is_api_hit = test in ("control-plane", "slow-api")
    for renewed, following in pairwise(times[-2:] if is_api_hit else times):
        yield following, "standbyIdle", following - renewed - limit


def _early_losses(events, lease_seconds, latencies):
    """Yield the losses at a latency that a leader must survive, with the time that it had left."""
    for lost in (event for event in events if event.kind == "lost"):
        latency = max((seconds for start, seconds in latencies if start <= lost.t), default=0)
        if 0 < latency <= lease_seconds / 5:
            yield lost.t, "givesUpEarly", lease_seconds - latency


def _longest_silence(events, end):
    """Return how long ago a standby last asked for the Lease, if it has logged nothing since."""
    last = {event.pod: event for event in events if event.t >= 0}
    return max((end - event.t for event in last.values() if event.kind == "asked"), default=0)


def truth_of(events, test, lease_seconds, end, latencies=()):
    """Judge the test that lasted from time 0 until `end`.

    `latencies` has the start and the latency of each step of `slow-api`.
    """
    events = [event for event in events if event.t <= end]
    overdue = _longest_silence(events, end) - _takeover_limit(lease_seconds)
    # A standby may watch the Lease instead of polling it, so its silence alone is no failure.
    silence = {"standbyQuit": round(overdue, 2)} if overdue > 0 else {}
    events = [event for event in events if event.kind != "asked"]
    findings = [*_foreign_releases(events, lease_seconds)]
    findings += _vacancies(events, lease_seconds, test, end)
    findings += _early_losses(events, lease_seconds, latencies)
    for pod in {event.pod for event in events}:
        own = [event for event in events if event.pod == pod]
        findings += _late_work(own, lease_seconds, may_freeze=test == "freeze")
    causes = {}
    for t, cause, seconds in sorted(findings):
        if t >= 0 and seconds > causes.get(cause, 0):
            causes[cause] = round(seconds, 2)
    for cause, seconds in causes.items():
        if seconds > (CLOSE_VACANCY_SECONDS if cause == "standbyIdle" else CLOSE_SECONDS):
            return Truth("fail", causes | silence)
    has_worked = any(event.kind == "working" and event.t >= 0 for event in events)
    return Truth("pass" if has_worked and not causes else "unknown", causes)
