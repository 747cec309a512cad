"""Which failures starvation makes inconclusive, and which it does not."""

import pytest

from k8slite.lab.journal import (
    End,
    FaultEnded,
    FaultStarted,
    Health,
    Listing,
    Op,
    ProcessorTime,
    Step,
    WorkloadState,
)
from k8slite.lab.journal.realism_records import FailurePostponed
from k8slite.lab.journal.sample import MEMBERS
from tests.k8slite.lab.journals import judged, troubles

LIMITS = {
    "writeGap": {"max": "100ms"},
    "failover": {"max": "100ms"},
    "recovery": {"load": "api", "max": "100ms"},
    "latency": {"load": "http", "p99": "100ms"},
    "errors": {"load": "api", "max": "0%"},
}
"""The sample misses each of them. Its leader is killed in the first ten seconds."""


def starved(start=0, stop=80, *, ran=0.3, waited=6.0, group="cluster"):
    return [ProcessorTime(t, t + 1, group, ran, waited, 0.9) for t in range(start, stop)]


@pytest.mark.parametrize("group", ["cluster", "runner"])
@pytest.mark.parametrize("kind", LIMITS)
def test_a_limit_that_is_missed_in_starvation_is_inconclusive(kind, group):
    verdict = judged(*starved(stop=20, group=group), expect=[{kind: LIMITS[kind]}])
    assert troubles(verdict) == {kind: "inconclusive"}
    assert "waited 20 times as long for a CPU" in verdict.reason


def test_a_busy_machine_puts_a_pass_in_doubt_only_if_a_failure_was_postponed_during_the_run():
    assert judged(*starved()).result == "pass"
    assert judged(*starved(), FailurePostponed(-1.0, "raftkv-1", "an election")).result == "pass"
    verdict = judged(*starved(), FailurePostponed(12.0, "raftkv-1", "an election"))
    assert troubles(verdict) == {"timeouts": "inconclusive"}
    assert verdict.check("timeouts").cause == "starved"
    assert "from 12.00s, the cluster postponed an election" in verdict.reason


@pytest.mark.parametrize("samples", [[], starved(stop=20, ran=1.5, waited=1.0)])
@pytest.mark.parametrize("kind", LIMITS)
def test_it_fails_without_starvation(kind, samples):
    assert troubles(judged(*samples, expect=[{kind: LIMITS[kind]}])) == {kind: "fail"}


@pytest.mark.parametrize("kind", ["writeGap", "failover", "recovery"])
def test_starvation_at_another_time_explains_nothing(kind):
    assert troubles(judged(*starved(12, 20), expect=[{kind: LIMITS[kind]}])) == {kind: "fail"}


def test_limits_that_hold_in_starvation_pass():
    assert judged(*starved(stop=20), expect=[{"writeGap": {"max": "2s"}}]).result == "pass"


def test_a_limit_fails_if_it_is_missed_by_more_than_starvation_explains():
    def slow(record):
        is_request = isinstance(record, Op) and record.load == "http"
        return record._replace(end=record.t + 9) if is_request and record.t < 5 else record

    expect = [{"latency": {"load": "http", "max": "100ms"}}]
    assert judged(*starved(stop=20, waited=1.2), change=slow, expect=expect).result == "fail"
    assert judged(*starved(stop=20), change=slow, expect=expect).result == "inconclusive"


def test_a_lost_write_fails():
    def lose(record):
        return record._replace(items=record.items[1:]) if isinstance(record, Listing) else record

    assert troubles(judged(*starved(stop=20), change=lose))["writes"] == "fail"


def test_an_application_that_does_not_come_back_fails():
    def refused(t):
        return Op(t, t, t, "http", "request", "fail", error="connection refused")

    expect = [{"errors": {"load": "http", "max": "1%"}}]
    outage = [refused(19 + number / 50) for number in range(50)]
    late = [refused(20.2), refused(20.3)]
    assert troubles(judged(*starved(stop=21), *outage, *late, expect=expect))["errors"] == "fail"
    back = Op(20.4, 20.4, 20.41, "http", "request", "ok")
    verdict = judged(*starved(stop=21), *outage, *late, back, expect=expect)
    assert troubles(verdict)["errors"] == "inconclusive"


@pytest.mark.parametrize(
    ("problem", "result"),
    [("apiserver-1 is not answering", "inconclusive"), ("raft-1 has lost its data; ...", "fail")],
)
def test_a_cluster_that_stays_unhealthy_fails_only_if_it_is_broken(problem, result):
    def unwell(record):
        is_late = isinstance(record, Health) and record.t >= 20
        return record._replace(problems=(problem,)) if is_late else record

    assert troubles(judged(*starved(stop=21), change=unwell))["healthy"] == result


@pytest.mark.parametrize(
    ("seconds", "starved_from", "error", "result"),
    [
        (3, 0, "not within 3s: 1 of 2 are ready", "inconclusive"),
        (60, 0, "not within 1m: 1 of 2 are ready", "inconclusive"),
        (60, 45, "not within 1m: 1 of 2 are ready", "fail"),
        (3, 0, "not within 3s: web-1 is in CrashLoopBackOff", "fail"),
        (3, 0, "exit code 1", "fail"),
    ],
)
def test_only_a_wait_with_little_cpu_time_is_explained(seconds, starved_from, error, result):
    step = Step(12.0, 12.0 + seconds, "wait until ready", error)
    records = [*starved(starved_from), step, End(80.0)]
    verdict = judged(*records, drop=lambda record: isinstance(record, End))
    assert troubles(verdict)["run"] == result


def test_load_that_was_not_sent_names_the_cause():
    def unsent(record):
        return isinstance(record, Op) and record.load == "http" and int(record.t * 20) % 2

    check = judged(*starved(stop=20, group="runner"), drop=unsent).check("load")
    assert check.result == "inconclusive"
    assert "the machine was too busy" in check.text


def test_a_workload_that_a_healthy_cluster_does_not_bring_back_fails():
    unready = WorkloadState(20.0, "deployment/web", "unready", "0 of 1 pods are ready")
    slow_to_heal = Health(19.9, ("apiserver-1 is not answering",))
    assert troubles(judged(*starved(stop=21), slow_to_heal, unready))["appReady"] == "fail"


def result_of_an_outage(entry, kind, planned="4s", **aim):
    """Judge a starved run in which the API fails during a fault from 12 to 16 s."""

    def fail(op):
        is_hit = isinstance(op, Op) and op.load == "api" and 12 <= op.t < 16
        return op._replace(end=16.0, outcome="fail", error="503") if is_hit else op

    fault = FaultStarted(12.0, 99, kind, kind, step={kind: {"for": planned}}, **aim)
    verdict = judged(*starved(stop=21), fault, FaultEnded(16.0, 99), change=fail, expect=[entry])
    return troubles(verdict)[next(iter(entry))]


@pytest.mark.parametrize(
    "entry",
    [
        {"writeGap": {"max": "2s"}},
        {"errors": {"load": "api", "max": "5%"}},
        {"latency": {"load": "api", "p99": "2s"}},
    ],
)
def test_starvation_does_not_excuse_a_lost_quorum(entry):
    assert result_of_an_outage(entry, "kill", targets=MEMBERS[:2]) == "fail"
    assert result_of_an_outage(entry, "kill", targets=MEMBERS[:1]) == "inconclusive"
    assert result_of_an_outage(entry, "kill", "1s", targets=MEMBERS[:2]) == "inconclusive"


@pytest.mark.parametrize(("cuts", "result"), [(2, "inconclusive"), (3, "fail")])
def test_a_partition_loses_the_quorum_only_if_no_majority_stays_connected(cuts, result):
    links = [(MEMBERS[n - 1], MEMBERS[n]) for n in range(cuts)]
    assert result_of_an_outage({"writeGap": {"max": "2s"}}, "partition", links=links) == result
