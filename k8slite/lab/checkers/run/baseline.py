"""Checks that the cluster was healthy when the steps began, and the loads worked until a fault."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from operator import itemgetter
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Health, Journal, Step
from k8slite.lab.journal.causes import cause_of
from k8slite.lab.journal.cluster_records import ApiOutage, JobRunning
from k8slite.lab.journal.records import STDERR_HEADING
from k8slite.lab.journal.verdict import Cause, Check, Subject

BASELINE_OPS_MIN: Final = 3
CLAIM: Final = "the system was healthy before the faults"


class Baseline(Checker):
    kind = "baseline"
    subject = Subject.RUN
    always = True

    def check(self, journal: Journal) -> Check:
        doubt = next(_troubles_before(journal), "")
        is_mistake = any(cause_of(step) is Cause.BAD_CLIENT for step in journal.of(Step))
        cause = Cause.BAD_CLIENT if is_mistake else Cause.UNHEALTHY
        jobs = dict.fromkeys(each.job.removeprefix("default/") for each in journal.of(JobRunning))
        names = f"Jobs {', '.join(jobs)}" if len(jobs) > 1 else f"Job {''.join(jobs)}"
        caveat = (
            f"the run continued while the {names} from its setup had not finished" if jobs else ""
        )
        check = self.conclude(CLAIM, doubt=doubt, remark=caveat, cause=cause)
        return evolve(check, caveat=caveat)


def _troubles_before(journal: Journal) -> Iterator[str]:
    begin = journal.phase("steps")
    for step in journal.of(Step):
        if step.error and (begin is None or step.t < begin):
            # The run has shown all of a client's output, so its last line is enough here.
            error, _, output = step.error.partition(STDERR_HEADING)
            if (last := output.rpartition("\n")[2]) not in error:
                error += f"; its standard error ends with: {last}"
            yield f"the setup failed: {step.text}: {error}"
    seen = [each for each in journal.of(Health) if begin is None or each.t <= begin]
    if seen and seen[-1].problems:
        yield f"the cluster was unhealthy before the faults: {'; '.join(seen[-1].problems[:3])}"
    if begin is None:
        yield "the steps did not begin"
    elif not seen:
        yield "the cluster's health was not recorded before the steps"
    first = journal.faults[0].start if journal.faults else 0.0
    if begin is not None and first > begin:
        spans = (min(outage.end, first) - max(outage.t, begin) for outage in journal.of(ApiOutage))
        if 2 * sum(span for span in spans if span > 0) > first - begin:
            yield "the API was down for most of the time before the first fault"
    for load, ops in journal.ops.items():
        before = [op for op in ops[: bisect_left(ops, first, key=itemgetter(0))] if op.end < first]
        failed = [op for op in before if op.outcome != "ok"]
        if len(before) >= BASELINE_OPS_MIN and 2 * len(failed) > len(before):
            count = f"{len(failed)} of {len(before)} requests of {load}"
            yield f"{count} failed before the first fault: {failed[-1].error}"
