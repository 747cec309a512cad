"""Checks that the user's Deployments, pods and the like are ready after healing, and stay so."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.crashes import crashes
from k8slite.lab.journal import Journal, Readiness, WorkloadState
from k8slite.lab.journal.causes import cause_of
from k8slite.lab.journal.fault_records import NeverServed
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Violation, seconds

HINT: Final = "If that is intended, add an `object` check or `outage: {window: after}` to `expect`."


class ApplicationReady(Checker):
    kind = "appReady"
    always = True
    timed = True

    def check(self, journal: Journal) -> Iterator[Check]:
        for record in journal.of(NeverServed):
            yield self.conclude("", [_never_served(journal, record)])
        histories: dict[str, list[WorkloadState]] = {}
        for each in journal.of(WorkloadState):
            histories.setdefault(each.name, []).append(each)
        found, doubt = [], ""
        is_one_down = any(history[-1].state == "unready" for history in histories.values())
        for name, history in histories.items():
            last, bad = history[-1], [each for each in history if each.state == "unready"]
            # The wait ends with the first workload that is late, even if another is settling.
            if last.state == "ready" or (last.state == "settling" and is_one_down):
                continue
            if last.state == "unknown" or not journal.completed:
                doubt = f"{name} was not seen to recover"
                if last.problem:
                    doubt += f": {last.problem}"
                continue
            waited = seconds(journal.duration - history[0].t)
            how = "is not ready" if last.state == "unready" else "does not stay ready"
            first, latest = (bad or history)[0], (bad or history)[-1]
            text = f"{name} {how} {waited} after healing: {latest.problem}"
            cause = cause_of(latest)
            pattern = _pod_pattern(name)
            pods = sorted({e.name for e in journal.of(Readiness) if pattern.fullmatch(e.name)})
            for crash in [e for e in journal.derived(crashes) if pattern.fullmatch(e.pod)][:1]:
                text, cause = f"{text}; {crash.text}", Cause.BROKEN
            found.append(Violation(first.t, text, [HINT], cause=cause, pods=pods))
        if histories:
            ready = sum(history[-1].state == "ready" for history in histories.values())
            measured = [Measurement("ready", ready, limit=len(histories), at_least=True)]
            yield self.conclude(
                "the workloads are ready again after healing", found, measured, doubt
            )


def _never_served(journal: Journal, record: NeverServed) -> Violation:
    waited = seconds(record.end - record.t)
    text = f"the application does not serve {waited} after a fault at its first start"
    for crash in journal.derived(crashes)[:1]:
        return Violation(record.t, f"{text}; {crash.text}", cause=Cause.BROKEN)
    return Violation(record.end, text)


def _pod_pattern(workload: str) -> re.Pattern[str]:
    """Match the pods that are named after a workload, such as `deployment/web in shop`."""
    label, _, namespace = workload.partition(" in ")
    kind, _, name = label.partition("/")
    suffix = {"pod": "", "statefulset": r"-\d+", "deployment": r"-\w+-\w{5}"}.get(kind, "-.+")
    return re.compile(re.escape(f"{namespace or 'default'}/{name}") + suffix)
