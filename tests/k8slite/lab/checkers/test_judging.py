"""The verdict on journals: limits, windows, conditions, and when it is inconclusive."""

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.checkers import check_references, judge
from k8slite.lab.checkers.conditions.object_state import state_of
from k8slite.lab.checkers.run.load import EnoughLoad
from k8slite.lab.checkers.table import EXPECTATION
from k8slite.lab.journal import (
    AppState,
    Checksum,
    End,
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    Finding,
    Health,
    Journal,
    LeaseHeld,
    LeaseSought,
    LeaseWrite,
    Listing,
    LoadStarted,
    Op,
    Probe,
    RoleChanged,
    Run,
    Step,
    WatchEvent,
)
from k8slite.lab.journal.sample import LEASE
from tests.k8slite.lab.journals import judged, of, troubles


def test_the_sample_passes_and_its_failover_is_split():
    verdict = judged()
    assert (verdict.result, verdict.exit_code, troubles(verdict)) == ("pass", 0, {})
    (failover,) = verdict.failovers
    assert (failover.old, failover.new, failover.start) == ("raft-1", "raft-2", 2.0)
    assert [span for _, span in failover.phases] == pytest.approx(
        [0.21, 0.04, 0.02, 0.04], abs=0.02
    )


def test_the_failover_of_a_lease_counts_from_the_fault_on_its_holder():
    verdict = judged(
        FaultStarted(17.0, 9, "kill", "kill scheduler-leader", ("scheduler-1",)),
        FaultEvidence(17.0, 9, "killed"),
        FaultEnded(19.5, 9),
        LeaseSought(19.0, LEASE, "scheduler-2"),
        LeaseHeld(19.1, LEASE, "scheduler-2", 500, transitions=1, silence=2.4),
        expect=[{"failover": {"of": "scheduler", "max": "2s"}}],
    )
    assert dict(verdict.failovers[1].phases) == pytest.approx({"detection": 2.0, "election": 0.1})
    assert troubles(verdict) == {"failover": "fail"}


def test_a_lease_that_its_holder_takes_again_has_no_failover():
    verdict = judged(
        LeaseHeld(17.0, LEASE, "scheduler-2", 500, transitions=1),
        LeaseHeld(18.0, LEASE, "", 501, transitions=1),
        LeaseHeld(19.0, LEASE, "scheduler-2", 502, transitions=2),
    )
    assert [each.new for each in verdict.failovers if each.role == LEASE] == ["scheduler-2"]


def test_a_failure_has_its_value_its_time_its_faults_and_log_lines():
    verdict = judged(expect=[{"writeGap": {"max": "250ms", "window": {"fault": "kill"}}}])
    check = verdict.decisive
    assert (verdict.exit_code, check.name) == (1, "writeGap")
    assert 0.3 < check.measurements[0].value < 0.6
    assert check.measurements[0].limit == 0.25
    assert 2.0 < check.violation.t < 2.3
    assert check.violation.faults == ["kill raft-leader (raft-1), since 2.00s"]
    assert [line.source for line in check.violation.logs] == ["raft-2"]


SLOW = {"load": "http", "p90": "100ms"}


@pytest.mark.parametrize(
    ("expect", "result"),
    [
        ([{"latency": SLOW}], "fail"),
        ([{"latency": {"load": "http", "p50": "100ms"}}], "pass"),
        ([{"latency": {**SLOW, "window": "before"}}], "pass"),
        ([{"latency": {**SLOW, "window": "during"}}], "fail"),
        ([{"latency": {**SLOW, "window": "after"}}], "pass"),
        ([{"latency": {**SLOW, "window": {"fault": "kill"}}}], "pass"),
        ([{"latency": {**SLOW, "window": {"fault": "delay"}}}], "fail"),
        ([{"latency": {**SLOW, "window": {"from": "9s", "to": "12s"}}}], "fail"),
        ([{"latency": {**SLOW, "window": {"from": "16s"}}}], "pass"),
        ([{"latency": {**SLOW, "window": {"from": "1s", "to": "1.1s"}}}], "inconclusive"),
        ([{"latency": {**SLOW, "window": {"fault": "pause"}}}], "inconclusive"),
        ([{"latency": SLOW}, {"outage": {"window": {"fault": "delay"}}}], "pass"),
        ([{"latency": SLOW}, {"outage": {"window": {"fault": "delay"}, "load": "api"}}], "fail"),
        ([{"latency": SLOW}, {"outage": {"window": {"fault": "kill"}, "grace": "1s"}}], "fail"),
        ([{"errors": {"load": "api", "max": "0%"}}], "fail"),
        ([{"errors": {"load": "api", "max": "0%", "window": "after"}}], "pass"),
        ([{"errors": {"load": "store", "max": "1%"}}], "inconclusive"),
        ([{"writeGap": {"load": "http", "max": "1s"}}], "pass"),
        ([{"writeGap": {"max": "20ms", "window": "after"}}], "inconclusive"),
        ([{"recovery": "1s"}], "pass"),
        ([{"recovery": "500ms"}], "fail"),
        ([{"failover": "1s"}], "pass"),
        ([{"failover": "200ms"}], "fail"),
        ([{"failover": {"of": "scheduler", "max": "1s"}}], "inconclusive"),
        ([{"fromTheFuture": {}}], "inconclusive"),
    ],
    ids=str,
)
def test_limits_are_measured_in_their_windows(expect, result):
    assert judged(expect=expect).result == result


@pytest.mark.parametrize(
    ("fields", "looks", "result"),
    [
        ({}, {20.1: False, 20.2: True}, "pass"),
        ({}, {5.0: True, 20.1: False}, "fail"),
        ({}, {}, "inconclusive"),
        ({"window": "always"}, {1.0: True, 5.0: False, 20.1: True}, "fail"),
        ({"window": "always"}, {1.0: False, 5.0: False}, "inconclusive"),
        ({"window": "before"}, {1.0: True, 5.0: False}, "pass"),
        ({"window": "during", "sometimes": True}, {3.0: False, 5.0: True}, "pass"),
        ({"window": "during", "sometimes": True}, {1.0: True, 5.0: False}, "fail"),
    ],
    ids=str,
)
def test_conditions_are_judged_by_the_looks_in_their_windows(fields, looks, result):
    probes = [Probe(t, 0, ok, "seen") for t, ok in looks.items()]
    assert judged(*probes, expect=[{"http": {"service": "web", **fields}}]).result == result


def test_requests_long_before_the_first_step_do_not_count():
    early = Op(-5.0, -5.0, -2.0, "http", "request", "ok")
    assert judged(early, expect=[{"latency": {"load": "http", "max": "1s"}}]).result == "pass"


def test_a_fault_without_evidence_is_inconclusive():
    assert troubles(judged(drop=of(FaultEvidence, id=1))) == {"faults": "inconclusive"}
    denied = FaultEvidence(15.0, 1, "no packet was delayed", effective=False)
    assert "no packet was delayed" in judged(denied, drop=of(FaultEvidence, id=1)).reason


def test_a_system_that_was_unhealthy_before_neither_passes_nor_fails_a_limit():
    verdict = judged(Health(0.0, ("node-1 is not ready",)), expect=[{"latency": SLOW}])
    assert troubles(verdict) == {"baseline": "inconclusive", "latency": "inconclusive"}
    assert (verdict.exit_code, "node-1 is not ready" in verdict.reason) == (3, True)
    http = of(Op, load="http")
    refused = judged(change=lambda r: r._replace(outcome="fail") if http(r) else r)
    assert troubles(refused) == {"baseline": "inconclusive", "serving/http": "inconclusive"}


def test_a_run_whose_steps_never_began_says_only_why():
    records = [Run(expect=[{"writeGap": "1s"}]), Health(0.1, ("no API server",)), End(30.0)]
    assert troubles(judge(Journal(records))) == {"baseline": "inconclusive"}


def test_too_little_load_is_inconclusive():
    verdict = judged(drop=lambda r: isinstance(r, Op | WatchEvent | Listing))
    assert verdict.result == "inconclusive"
    assert "too little load" in verdict.reason
    behind = judged(drop=lambda r: of(Op, load="http")(r) and r.t > 10)
    assert troubles(behind) == {"load": "inconclusive", "serving/http": "inconclusive"}


@pytest.mark.parametrize(
    ("writes", "served", "result"),
    [(9, 10, "pass"), (9, 9, "inconclusive"), (2, 50, "inconclusive")],
)
def test_an_application_that_has_served_needs_few_writes_beside_it(writes, served, result):
    records = [LoadStarted(0, "api", "api"), LoadStarted(0, "web", "http"), AppState(0, "web", ())]
    records += (Op(1, 1, 2, "api", "put", "ok", "k", f"v{n}", n + 1) for n in range(writes))
    records += [Op(1, 1, 2, "web", "request", "ok")] * served
    assert EnoughLoad().check(Journal(records)).result == result


@pytest.mark.parametrize(
    ("missing", "check"), [(Listing, "writes"), (Checksum, "checksums"), (End, "run")]
)
def test_a_check_without_its_records_is_inconclusive(missing, check):
    assert troubles(judged(drop=of(missing))) == {check: "inconclusive"}


@pytest.mark.parametrize(
    ("added", "check"),
    [
        ([RoleChanged(3.0, "raft-3", "leader", 2)], "leaders"),
        ([Checksum(20.4, "raft-3", 400, 400, 7)], "checksums"),
        ([LeaseHeld(5.0, LEASE, "b", 8, transitions=1), LeaseWrite(4.9, LEASE, "a", 9)], "leases"),
        ([LeaseHeld(5.0, "default/app", "b", 8, early=9.0)], "leases"),
        ([Step(8.0, 9.0, "run false", "exit code 1")], "run"),
        ([Finding(8.0, "settles", "fail", "it writes for ever")], "settles"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_one_wrong_record_fails_its_check(added, check):
    assert troubles(judged(*added)) == {check: "fail"}


def test_a_write_that_is_reported_late_but_was_committed_in_time_is_no_overlap():
    taken = LeaseHeld(15.0, LEASE, "scheduler-2", 80, transitions=1)
    assert judged(taken, LeaseWrite(16.0, LEASE, "scheduler-1", 79)).result == "pass"


def test_a_cluster_that_stays_unhealthy_fails():
    verdict = judged(Health(20.1, ("raft-1 is down",)), drop=lambda r: r == Health(20.1))
    assert troubles(verdict) == {"healthy": "fail"}


def test_an_error_of_the_tool_and_an_interruption_have_their_exit_codes():
    assert judged(End(20.5, "error", "no supervisor"), drop=of(End)).exit_code == 4
    assert judged(End(20.5, "interrupted"), drop=of(End)).exit_code == 3


def test_a_run_that_checks_nothing_does_not_pass():
    assert judge(Journal([Run(always=False), End(1.0)])).result == "inconclusive"
    found = Finding(0.5, "settles", "pass", "it settles")
    assert judge(Journal([Run(always=False), found, End(1.0)])).result == "pass"


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        ({"writegap": {"max": "2s"}}, "did you mean 'writeGap'"),
        ({"writeGap": {"max": 2}}, "has no unit"),
        ({"latency": {"load": "api"}}, "needs a limit"),
        ({"errors": {"max": "1%", "window": "durin"}}, "did you mean 'during'"),
        ({"errors": {"max": "1%", "window": {"from": "2s", "to": "1s"}}}, "later than from"),
        ({"errors": {"max": "1%", "window": {"fault": "kil"}}}, "did you mean 'kill'"),
        ({"errors": {"max": "1%", "load": "htp"}}, "did you mean 'http'"),
        ({"object": {"ref": "pods", "equals": 1}}, "'jsonPath' is missing"),
        ({"object": {"ref": "pods", "selector": "a in"}}, "selector"),
        ({"http": {"path": "/"}}, "either a service or a url"),
        ({"http": {"url": "http://localhost:99999/"}}, "must be a URL"),
        ({"http": {"url": "http://[::1/"}}, "must be a URL"),
    ],
    ids=str,
)
def test_a_wrong_entry_is_refused(entry, words):
    with pytest.raises(Invalid, match=words):
        check_references([EXPECTATION.read(entry)], ["api", "http"], ["kill"])


def pod(name, ready="True", **status):
    conditions = [{"type": "Ready", "status": ready}]
    return {"metadata": {"name": name}, "status": {"conditions": conditions, **status}}


@pytest.mark.parametrize(
    ("fields", "objects", "holds"),
    [
        ({}, [], False),
        ({"absent": True}, [], True),
        ({"absent": True}, [pod("a")], False),
        ({"condition": "ready"}, [pod("a"), pod("b")], True),
        ({"condition": "Ready"}, [pod("a"), pod("b", "False")], False),
        ({"condition": "Ready", "count": 1}, [pod("a"), pod("b", "False")], True),
        ({"condition": "Ready=False"}, [pod("a", "False")], True),
        ({"condition": "Ready"}, [pod("a", observedGeneration=-1)], False),
        ({"jsonPath": "{.status.n}", "equals": 3}, [pod("a", n=3)], True),
        ({"jsonPath": ".status.n", "atLeast": 4}, [pod("a", n=3)], False),
        ({"jsonPath": ".status.n", "equals": 0}, [pod("a")], True),
        ({"jsonPath": ".status.n"}, [pod("a")], False),
    ],
)
def test_states_of_objects(fields, objects, holds):
    assert state_of(EXPECTATION.read({"object": {"ref": "pods", **fields}}), objects)[0] is holds
