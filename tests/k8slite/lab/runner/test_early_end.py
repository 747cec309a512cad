"""A run may end at a failure with a known cause, and never passes if it has ended early."""

import io
import lzma
from pathlib import Path

import pytest
import trio

from k8slite.lab.checkers import judge, verdicts
from k8slite.lab.checkers.verdicts import ENDED_EARLY
from k8slite.lab.journal import End, FaultEnded, FaultStarted, Journal, Readiness
from k8slite.lab.journal.fault_records import EndedEarly
from k8slite.lab.journal.files import read_records
from k8slite.lab.journal.service_records import ContainerKilled, ContainerRestarted, PodTerminating
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.runner.early_end import EarlyEnd
from k8slite.lab.runner.observers.disruptions import Disruptions

RECORDED = Path(__file__).parents[3] / "accuracy"
FAILS = "programs/recorded/npm-crash-1.5"
FAILS_ONLY_LATER = "recorded/worker-dies"
PASSES = "recorded/correct-node-loss"


def records_of(name):
    content = lzma.decompress((RECORDED / f"{name}.jsonl.xz").read_bytes())
    return list(read_records(io.BytesIO(content)))


def until_healed(records):
    healed = next(n for n, record in enumerate(records) if isinstance(record, FaultEnded))
    return records[: healed + 1]


def ended_early(records):
    t = records[-1].t
    return judge(Journal([*records, EndedEarly(t), End(t)]))


def causes_of(verdict):
    violations = (check.violation for check in verdict.checks if check.violation)
    return {diagnosis.cause for violation in violations for diagnosis in violation.diagnoses}


@pytest.mark.parametrize("name", [FAILS, FAILS_ONLY_LATER, PASSES])
def test_only_a_failure_with_a_cause_decides_a_run(name):
    early_end = EarlyEnd()
    for record in until_healed(records_of(name)):
        early_end.saw_record(record)
    assert trio.run(early_end.is_decided, trio.lowlevel.checkpoint) == (name == FAILS)


def test_an_early_end_keeps_the_cause_and_skips_the_open_checks():
    records = records_of(FAILS)
    verdict = ended_early(until_healed(records))
    assert verdict.result == "fail"
    assert causes_of(verdict) == causes_of(judge(Journal(records))) != set()
    assert "inconclusive" not in [check.result for check in verdict.checks]
    assert ENDED_EARLY in verdict.caveats


def test_an_early_end_keeps_a_finding_that_is_in_doubt(monkeypatch):
    def unless_starved(check, journal):
        return check.doubted("CPU was short", Cause.STARVED) if check.name == "faults" else check

    monkeypatch.setattr(verdicts, "unless_starved", unless_starved)
    check = ended_early(until_healed(records_of(FAILS))).check("faults")
    assert (check.result, check.cause) == ("inconclusive", Cause.STARVED)


def test_a_run_that_ended_early_cannot_pass():
    records = records_of(PASSES)
    assert judge(Journal(records)).result == "pass"
    assert ended_early(records[:-1]).result == "inconclusive"


def test_a_fault_is_noticed_once_every_pod_that_it_hit_is_unready():
    disruptions = Disruptions()
    for pod, node in [("a/web", "node-1"), ("a/db", "node-2"), ("a/cache", "node-3")]:
        disruptions.saw_record(Readiness(0, "pod", pod, "ready", place=node))
    assert not disruptions.are_noticed()[0]
    disruptions.saw_record(FaultStarted(1, 1, "kill", "kill a zone", ["node-1", "node-2"]))
    disruptions.saw_record(Readiness(2, "pod", "a/web", "unready", place="node-1"))
    assert disruptions.are_noticed() == (False, "a/db is still ready")
    disruptions.saw_record(Readiness(3, "pod", "a/db", "gone", place="node-2"))
    assert disruptions.are_noticed()[0]
    disruptions.saw_record(FaultEnded(4, 1))
    assert not disruptions.are_noticed()[0]


def test_a_container_in_its_grace_period_has_not_restarted():
    disruptions = Disruptions()
    disruptions.saw_record(ContainerRestarted(1, "a/web", "app", 137, "Error"))
    assert disruptions.are_restarted()[0]
    disruptions.saw_record(ContainerKilled(2, "a/web", "app"))
    disruptions.saw_record(ContainerRestarted(3, "a/web", "sidecar", 137, "Error"))
    assert not disruptions.are_restarted()[0]
    disruptions.saw_record(ContainerRestarted(32, "a/web", "app", 137, "Error"))
    assert disruptions.are_restarted()[0]


def test_nobody_waits_for_the_restart_of_a_deleted_pod():
    disruptions = Disruptions()
    disruptions.saw_record(ContainerKilled(1, "a/web", "app"))
    disruptions.saw_record(PodTerminating(2, "a/db"))
    assert not disruptions.are_restarted()[0]
    disruptions.saw_record(PodTerminating(3, "a/web"))
    assert disruptions.are_restarted()[0]
