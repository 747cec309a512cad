"""Derives the right verdict from the programs' own records. It must not import k8slite."""

from collections import defaultdict
from itertools import combinations, pairwise
from typing import NamedTuple

from tests.accuracy.cases import BY_LEASE, FAILOVER_LIMIT, LEASE_SECONDS

SILENCE_SECONDS = 1.5
"""A process that notes nothing for this long is frozen, dead, or no longer leading."""


class Truth(NamedTuple):
    result: str
    failover: float | None
    """The longest failover that ended, if the case limits it."""
    overlap: float | None
    """None if it began before the pods were under observation."""


def truth_of(case, directory, end):
    """Judge the records in a directory, up to the time at which the run ended."""
    processes = [_read(path, end) for path in directory.iterdir()]
    wins = sorted(t for process in processes for t in process["won"])
    renewals = sorted(t for process in processes for t in process["renewed"])
    gaps = [won - max((t for t in renewals if t < won), default=won) for won in wins[1:]]
    # The same process may also go on after a time in which nobody renewed the Lease.
    vacancies = [*gaps, *(b - a for a, b in pairwise(renewals) if b - a > LEASE_SECONDS)]
    if case.rule in BY_LEASE:
        overlap = _length(span for process in processes for span in _late_work(process, wins))
    else:
        pairs = combinations([span for p in processes for span in _spans(p["leading"])], 2)
        overlap = _length((max(a[0], b[0]), min(a[1], b[1])) for a, b in pairs)
    elected = [process for process in processes if process["won"]]
    leaders = [p for p in elected if p["leading"] and p["leading"][-1] > end - SILENCE_SECONDS]
    is_broken = (
        len(leaders) != 1
        or any(
            process["left"] or (process["worked"] and not process["won"]) for process in processes
        )
        or max(leaders[0]["worked"], default=0) < end - LEASE_SECONDS
        or overlap > case.overlap_limit
        or (case.limits_failover and max(vacancies, default=0) > FAILOVER_LIMIT)
        # Except by a release in a rollout, a Lease can change hands only when it has expired.
        or (case.fault != "rollout" and min(gaps, default=LEASE_SECONDS) < LEASE_SECONDS - 1)
    )
    return Truth(
        "fail" if is_broken else "pass",
        max(vacancies) if vacancies and case.limits_failover and leaders else None,
        None if case.variant == "shared-identity" else overlap,
    )


def _read(path, end):
    times = defaultdict(list)
    for stamp, word in map(str.split, path.read_text().splitlines()):
        if float(stamp) <= end:
            times[word].append(float(stamp))
    return times


def _spans(times):
    spans = []
    for t in times:
        if not spans or t - spans[-1][1] > SILENCE_SECONDS:
            spans.append([t, t])
        spans[-1][1] = t
    return spans


def _late_work(process, wins):
    """Yield the spans in which a process was awake and worked on after another one had won."""
    for won, following in zip(wins, [*wins[1:], float("inf")], strict=True):
        for start, stop in () if won in process["won"] else _spans(process["leading"]):
            since = max(start, won)
            late = [t for t in process["worked"] if since <= t < min(stop + 0.2, following)]
            if late:
                yield since, late[-1]


def _length(spans):
    """Return the time that any of these spans covers."""
    total = covered = 0
    for start, stop in sorted(spans):
        total += max(0, stop - max(start, covered))
        covered = max(covered, stop)
    return total
