"""Explains a history violation in terms of the application, its pods and the faults. Pure.

Every write precedes some fault, so time alone names no cause. A fault is named only if it has hit
the application, and the lost writes begin or end with it and with no other one.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from attrs import evolve

from k8slite.lab.journal import (
    AppState,
    Call,
    ClientStarted,
    FaultSpan,
    Journal,
    LoadEnded,
    LoadStarted,
    Readiness,
)
from k8slite.lab.journal.verdict import Cause, Check, seconds

NEARLY_ALL: Final = 0.9
"""A fault explains a loss only if it explains this share of the lost writes."""
MOST: Final = 0.75
NEAR_SECONDS: Final = 0.5
"""Lost writes that are closer than this are one loss, also if others between them survive."""
INSTANT_SECONDS: Final = 0.001
CANDIDATES_MAX: Final = 4
GONE: Final = ("lost", "missing")
"""The labels of writes that a final read lacks."""
WAITED_FOR: Final = (Cause.LOST, Cause.DIVERGED)


class _Tie(NamedTuple):
    """Evidence that ties lost writes to some faults, which are repetitions of one step."""

    phrase: str
    spans: Sequence[FaultSpan]


def pods_by_process(journal: Journal, load: LoadStarted) -> dict[str, str]:
    """Map each of a load's client processes to the pod that it ran next to."""
    return {each.process: each.pod for each in journal.of(ClientStarted) if each.load == load.load}


def pod_name(pod: str) -> str:
    """The name of a pod without its namespace."""
    return pod.rpartition("/")[2]


def struck_at(span: FaultSpan) -> float:
    """Return when a fault took full effect. Writes can still be acknowledged until then."""
    return (span.in_force or (span.start,))[0]


def faults_of(journal: Journal, load: LoadStarted) -> list[FaultSpan]:
    """Select the faults that hit the pods of a load's application, or whose victims are unknown."""
    own = set(pods_by_process(journal, load).values())
    own.update(pod for each in journal.of(AppState) if each.app == load.app for pod in each.pods)
    own |= {each.place for each in journal.of(Readiness) if each.kind == "pod" and each.name in own}

    def hits(span: FaultSpan) -> bool:
        hit = span.fault.aims.union(*((*each.pods, *each.peers) for each in span.evidence))
        return not hit or not hit.isdisjoint(own)

    return [span for span in _effective(journal) if hits(span)]


def _effective(journal: Journal) -> list[FaultSpan]:
    return [s for s in journal.faults if not s.evidence or any(e.effective for e in s.evidence)]


def in_context(check: Check, journal: Journal, load: LoadStarted, calls: Sequence[Call]) -> Check:
    """The failed check with a sentence that names the application, and the fault or candidates."""
    assert check.violation is not None
    pods = pods_by_process(journal, load)
    faults = faults_of(journal, load)
    is_loss = check.cause in WAITED_FOR
    gone = {mark.invoked for mark in check.marks if is_loss and mark.label in GONE}
    # A write is often lost to a fault that comes after it.
    until = math.inf if is_loss else check.violation.t
    if gone:
        tie = _tie_of_loss(faults, pods, calls, gone)
    else:
        tie = _tie_of_anomaly(faults, pods, [c for c in calls if _is_culprit(check, c)])
    # The application may depend on other pods or on the API, so their faults are candidates too.
    spans = tie.spans if tie else [s for s in _effective(journal) if s.start <= until]
    head = f"{load.app} {check.text}" if gone and check.cause is Cause.LOST else ""
    phrase = tie.phrase if tie else _candidates(spans)
    # Evidence is also missing if the injector could not be asked for it.
    if not spans and any(span.start <= until for span in journal.faults):
        phrase = "no fault before it was seen to take effect"
    text = f"{head or f'{load.app}: {check.text}'}; {phrase}"
    coming = [f"{s.text}, at {s.start:.2f}s" for s in spans if s.start > check.violation.t]
    violation = evolve(check.violation, text=text, faults=coming[:1])
    remark = _wait(journal, load, calls) if is_loss else ""
    return evolve(check, text=text, violation=violation, remark=check.remark or remark)


def _is_culprit(check: Check, call: Call) -> bool:
    assert check.violation is not None
    if call.end != check.violation.t:
        return False
    return any(mark.invoked == call.invoked and mark.label != "proof" for mark in check.marks)


def _wait(journal: Journal, load: LoadStarted, calls: Sequence[Call]) -> str:
    """A phrase on how long the run waited for missing writes; "" if the load never ended."""
    ended = next((each.t for each in journal.of(LoadEnded) if each.load == load.load), None)
    if ended is None:
        return ""
    healed = journal.phase("recovery")
    since, what = (ended, "the load") if healed is None else (healed, "healing")
    return f"waited {seconds(max(0.0, max(call.end for call in calls) - since))} after {what}"


def _candidates(spans: Sequence[FaultSpan]) -> str:
    texts = list(dict.fromkeys(f"`{span.fault.text}`" for span in reversed(spans)))
    if not texts:
        return "no fault preceded it"
    more = f" and {len(texts) - CANDIDATES_MAX} earlier ones" if len(texts) > CANDIDATES_MAX else ""
    noun = "causes" if len(texts) > 1 else "cause"
    return f"possible {noun}: {', '.join(texts[:CANDIDATES_MAX][::-1])}{more}"


def _tie_of_anomaly(
    faults: Sequence[FaultSpan], pods: Mapping[str, str], culprits: Sequence[Call]
) -> _Tie | None:
    for call in culprits[:1]:
        pod = pods.get(call.process, "")
        if spans := [s for s in faults if _is_during(call, s) and _cuts_off(s, pod, pods)]:
            return _Tie(f"{pod_name(pod)} was cut off", spans)
    return None


def _tie_of_loss(
    faults: Sequence[FaultSpan], pods: Mapping[str, str], calls: Sequence[Call], gone: set[int]
) -> _Tie | None:
    """Attribute lost writes to a single fault by their times and pods, if possible."""
    lost = [call for call in calls if call.invoked in gone]
    if tie := next(_while_cut_off(faults, pods, lost), None):
        return tie
    functions = {call.f for call in lost}
    kept = [c for c in calls if c.f in functions and c.outcome == "ok" and c.invoked not in gone]
    ties = [*_during(faults, lost), *_before(faults, lost, kept)]
    if len({tie.spans[0].fault.text for tie in ties}) == 1:
        return ties[0]
    if faults and (wipe := _wipe(faults[0], lost, kept)):
        return _Tie(f"{wipe}; {_candidates(faults)}", faults)
    return None


def _wipe(span: FaultSpan, lost: Sequence[Call], kept: Sequence[Call]) -> str:
    """Say that no write from before a fault has survived, or return ""."""
    earlier = sum(call.end < span.start for call in lost)
    if earlier < 2 or any(call.end < span.start for call in kept):
        return ""
    return f"all {earlier:,} writes from before `{span.fault.text}` are gone"


def _share(count: int, lost: Sequence[Call]) -> str:
    return f"{count:,} of them" if count < len(lost) else "them" if count > 1 else "it"


def _by_step(faults: Sequence[FaultSpan]) -> dict[str, list[FaultSpan]]:
    found: dict[str, list[FaultSpan]] = {}
    for span in faults:
        found.setdefault(span.fault.text, []).append(span)
    return found


def _while_cut_off(
    faults: Sequence[FaultSpan], pods: Mapping[str, str], lost: Sequence[Call]
) -> Iterator[_Tie]:
    for span in faults:
        during = [call for call in lost if _is_during(call, span)]
        earlier = sum(call.end < span.start - 2 * NEAR_SECONDS for call in lost)
        # A deposed leader goes on taking writes until it learns of its successor.
        later = sum(call.end > span.end for call in lost)
        for pod, count in Counter(pods.get(call.process, "") for call in during).most_common(1):
            begins_with_it = earlier <= (1 - NEARLY_ALL) * len(lost) <= count
            if begins_with_it and count >= MOST * len(during) and _cuts_off(span, pod, pods):
                more = f", and {later:,} more were acknowledged after that" if later else ""
                phrase = (
                    f"{pod_name(pod)} acknowledged {_share(count, lost)} while it was cut off{more}"
                )
                yield _Tie(phrase, [span])


def _during(faults: Sequence[FaultSpan], lost: Sequence[Call]) -> Iterator[_Tie]:
    """A tie for each step whose faults were in force when nearly all lost writes were made.

    Injecting a fault can take a second, and what is acknowledged meanwhile came before it.
    """

    def met(call: Call, span: FaultSpan) -> bool:
        return struck_at(span) <= call.end <= span.end

    for text, spans in _by_step(faults).items():
        during = [call for call in lost if any(met(call, span) for span in spans)]
        if len(during) >= NEARLY_ALL * len(lost):
            hit = [span for span in spans if any(met(call, span) for call in during)]
            name = hit[0].text if len(hit) == 1 else text
            yield _Tie(f"it acknowledged {_share(len(during), lost)} during `{name}`", hit)


def _before(
    faults: Sequence[FaultSpan], lost: Sequence[Call], kept: Sequence[Call]
) -> Iterator[_Tie]:
    """The steps whose faults struck between the last lost write and the next one that survived."""
    runs = list(_runs(lost, kept))
    for text, spans in _by_step(faults).items():
        ended = [
            (span, run)
            for run, until in runs
            for span in [s for s in spans if s.start <= until and struck_at(s) >= run[-1].t][:1]
        ]
        if (count := sum(len(run) for _, run in ended)) >= NEARLY_ALL * len(lost):
            # A write that was sent later can be answered sooner.
            ends = ((span.start, [call.end for call in run]) for span, run in ended)
            longest = max(max(start, *times) - min(times) for start, times in ends)
            fault = f"each `{text}`" if len(ended) > 1 else f"`{text}`"
            when = f"in the last {seconds(longest)}" if longest >= INSTANT_SECONDS else "just"
            phrase = f"it acknowledged {_share(count, lost)} {when} before {fault}"
            yield _Tie(_wipe(ended[0][0], lost, kept) or phrase, [span for span, _ in ended])


def _runs(lost: Sequence[Call], kept: Sequence[Call]) -> Iterator[tuple[list[Call], float]]:
    """Group the lost writes into bursts, each with the latest time at which it can have ended."""
    run: list[Call] = []
    for call, following in zip(lost, [*lost[1:], None], strict=True):
        run.append(call)
        index = bisect_right(kept, call.completed or call.invoked, key=attrgetter("invoked"))
        survived = kept[index].end if index < len(kept) else math.inf
        until = max(survived, call.end + NEAR_SECONDS)
        if following is None or following.t > until:
            yield run, until
            run = []


def _is_during(call: Call, span: FaultSpan) -> bool:
    return span.start <= call.end <= span.end


def _cuts_off(span: FaultSpan, pod: str, pods: Mapping[str, str]) -> bool:
    """Whether a partition has parted this pod from all others of its application.

    Its clients are on its side, so whatever they were told then came from it.
    """
    others = set(pods.values()) - {pod}
    step = span.fault.step.get("partition")
    options = step.keys() if isinstance(step, Mapping) else set()
    if not (step and others and span.evidence) or options & {"direction", "groups", "shape"}:
        return False
    own = set(span.evidence[-1].pods)
    peers = set(span.evidence[-1].peers)
    if "peers" not in options:
        return pod in own
    return (pod in own and others <= peers) or (pod in peers and others <= own)
