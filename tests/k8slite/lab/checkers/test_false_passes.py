"""Each way in which a check could pass although the thing is broken, or without having looked.

The sample has a kill from 2s to 7s and a delay of pods from 10s to 15s. It is healed at 20s.
"""

import json
import math

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.base.table import extended
from k8slite.lab.checkers import Checker, check_references, judge
from k8slite.lab.checkers.table import EXPECTATION
from k8slite.lab.journal import (
    Checksum,
    End,
    FaultEnded,
    FaultEvidence,
    FaultStarted,
    FirstCommit,
    Health,
    Journal,
    LeaseHeld,
    LoadEnded,
    LoadStarted,
    Op,
    Probe,
    Run,
    WatchEvent,
    WorkloadState,
)
from k8slite.lab.journal.component_records import LeaseExpiry
from k8slite.lab.journal.sample import LEASE
from k8slite.lab.journal.verdict import Measurement
from tests.k8slite.lab.journals import judged, of, troubles


def load(fails=lambda t: False, *, until=21.0, rate=10, took=lambda t: 0.01):
    """The records of a load `app`, whose requests fail at the times at which `fails` holds."""
    ops = [
        Op(t, t, t + took(t), "app", "request", "fail" if fails(t) else "ok", error="no" * fails(t))
        for t in (number / rate for number in range(int(until * rate)))
    ]
    return [LoadStarted(0.0, "app", "command", rate), *ops, LoadEnded(until, "app")]


def probed(*probes, kind="http", change=lambda record: record, outage=(), **fields):
    """The check of a condition with these probes, each as (began, answered, ok)."""
    records = [Probe(t, 0, ok, f"seen at {t}", began) for began, t, ok in probes]
    entry = {kind: {"service" if kind == "http" else "run": "web", **fields}}
    return judged(*records, expect=[entry, *outage], change=change).check(kind)


def mine(body):
    """The verdict on a run with only a user's checker."""

    class Mine(Checker):
        kind = "mine"
        check = body

    with extended([Mine]):
        return judge(Journal([Run(always=False, expect=[{"mine": None}]), End(1.0)]))


# The application after healing


@pytest.mark.parametrize(
    ("states", "result"),
    [
        (["unready", "settling", "ready"], "pass"),
        (["unready"], "fail"),
        (["settling", "unready", "settling"], "fail"),
        ([], "inconclusive"),
    ],
    ids=["control", "stays down", "flickers", "was never seen"],
)
def test_no_pass_if_a_workload_is_not_seen_to_stay_ready(states, result):
    seen = [WorkloadState(20 + n / 10, "pod/a", s) for n, s in enumerate(["unknown", *states])]
    assert judged(*seen).check("appReady").result == result


@pytest.mark.parametrize(
    "fails",
    [lambda t: t > 10, lambda t: t > 10 and round(t * 10) % 3 == 0, lambda t: t > 23],
    ids=["never again", "only in part", "only for a while"],
)
def test_no_pass_if_a_load_does_not_succeed_again(fails):
    verdict = judged(*load(fails, until=30))
    assert troubles(verdict) == {"serving/app": "fail"}
    assert " of 300 failed (" in verdict.check("serving/app").remark
    assert "recovered" not in verdict.check("serving/app").remark
    assert fails(round(verdict.decisive.violation.t - 0.01, 1))
    assert not fails(round(verdict.decisive.violation.t - 0.11, 1))


def test_a_load_that_passes_despite_errors_says_that_it_recovered():
    check = judged(*load(lambda t: 10 < t < 11, until=30)).check("serving/app")
    assert check.result == "pass"
    assert check.remark.startswith("recovered from 9 errors (")


def test_no_blame_for_a_workload_that_was_settling_when_another_ran_out_of_time():
    seen = WorkloadState(20.0, "pod/a", "settling"), WorkloadState(20.1, "pod/b", "unready")
    assert judged(*seen).reason.startswith("appReady: pod/b is not ready")


def test_no_pass_if_no_request_of_a_load_came_after_healing():
    assert troubles(judged(*load(until=12))) == {"serving/app": "inconclusive"}


def test_no_pass_if_the_outage_that_is_expected_is_another_or_has_ended():
    def result(**outage):
        return judged(*load(lambda t: t > 10), expect=[{"outage": outage}]).result

    assert result(window="after", load="app") == "pass"
    assert (result(window="after", load="http"), result(window="during")) == ("fail", "fail")


# Limits


def test_no_pass_if_the_write_gap_is_in_the_users_own_load():
    down = load(lambda t: 10 < t < 16)
    named = judged(*down, expect=[{"writeGap": {"load": "app", "max": "2s"}}]).decisive
    assert (named.subject, named.measurements[0].value) == ("application", pytest.approx(6.0))
    assert troubles(judged(*down, expect=[{"writeGap": "2s"}])) == {"writeGap/app": "fail"}


def test_no_pass_as_merely_slow_if_the_application_refused_promptly():
    def is_timed(took):
        down = load(lambda t: 10 < t < 16, took=lambda t: took if 10 < t < 16 else 0.01)
        return judged(*down, expect=[{"writeGap": {"load": "app", "max": "2s"}}]).decisive.timed

    assert (is_timed(0.01), is_timed(3.0)) == (False, True)


def test_no_pass_if_a_window_without_any_write_is_shorter_than_the_limit():
    entry = {"writeGap": {"load": "app", "max": "8s", "window": {"fault": "delay"}}}
    verdict = judged(*load(lambda t: 9 < t < 19), expect=[entry])
    assert troubles(verdict) == {"writeGap": "inconclusive"}


def test_no_pass_if_quick_refusals_hide_slow_answers():
    def refused(t):
        return 5 < t < 19

    slow = load(refused, took=lambda t: 0.001 if refused(t) else 0.5)
    entry = {"latency": {"load": "app", "p50": "100ms"}}
    assert troubles(judged(*slow, expect=[entry])) == {"latency": "fail"}


@pytest.mark.parametrize(
    "entry",
    [{"errors": {"max": "1%"}}, {"latency": {"max": "1s"}}, {"writeGap": {"max": "1s"}}],
    ids=lambda entry: next(iter(entry)),
)
@pytest.mark.parametrize("why", ["window", "outage", "load"])
def test_no_pass_if_a_limit_had_no_requests_to_measure(entry, why):
    ((kind, fields),) = entry.items()
    more = {"window": {"window": {"from": "1h"}}, "load": {"load": "store"}}.get(why, {})
    outage = [{"outage": {"window": "always"}}] if why == "outage" else []
    verdict = judged(expect=[{kind: {"load": "api", **fields, **more}}, *outage])
    assert troubles(verdict) == {kind: "inconclusive"}


def test_no_pass_if_recovery_is_only_a_lucky_streak():
    flaky = load(lambda t: 15 < t < 19 and round(t * 100) % 20 == 19, rate=100)
    entry = {"recovery": {"load": "app", "max": "2s"}}
    assert troubles(judged(*flaky, expect=[entry])) == {"recovery": "fail"}


def test_no_pass_if_one_failover_was_quick_and_the_next_never_came():
    verdict = judged(
        LeaseHeld(8.0, LEASE, "scheduler-2", 500, transitions=1, silence=0.5),
        FaultStarted(16.0, 9, "pause", "pause scheduler-leader", ("scheduler-2",)),
        FaultEvidence(16.0, 9, "stopped"),
        FaultEnded(19.5, 9),
        expect=[{"failover": {"of": "scheduler", "max": "2s"}}],
    )
    assert "nobody took over from scheduler-2" in verdict.reason


@pytest.mark.parametrize(
    ("renewed", "paused", "result"),
    [(18.5, False, "fail"), (17.5, False, "pass"), (18.5, True, "pass")],
)
def test_no_pass_if_the_holder_of_a_lease_hung_for_longer_than_the_limit(renewed, paused, result):
    pause = [FaultStarted(16.0, 9, "pause", "pause b", ("default/b",)), FaultEnded(renewed, 9)]
    verdict = judged(
        LeaseHeld(0.0, "default/lock", "a", 1),
        LeaseHeld(8.0, "default/lock", "b", 500, transitions=1, silence=2),
        *(pause if paused else []),
        LeaseExpiry(17.0, "default/lock", True, silence=2),
        LeaseExpiry(renewed, "default/lock", False),
        expect=[{"failover": {"of": "default/lock", "max": "3s"}}],
    )
    assert verdict.check("failover").result == result


def test_no_pass_if_the_new_leader_never_committed():
    verdict = judged(drop=of(FirstCommit, term=2), expect=[{"failover": "1s"}])
    assert troubles(verdict) == {"failover": "inconclusive"}


# Conditions

DELAY = {"window": {"fault": "delay"}}


@pytest.mark.parametrize("sometimes", [False, True])
def test_no_pass_if_a_probe_was_answered_only_after_its_window(sometimes):
    assert probed((10.1, 15.01, True), sometimes=sometimes, **DELAY).result == "fail"


def test_no_pass_if_good_probes_are_followed_by_one_that_hangs_until_healing():
    assert probed((10.1, 10.2, True), (10.6, 15.1, True), **DELAY).result == "fail"
    assert probed((10.1, 10.2, True), (14.9, 15.1, True), **DELAY).result == "pass"
    assert probed((10.1, 13.1, True), (13.1, 16.1, True), **DELAY).result == "pass"


@pytest.mark.parametrize("probe", [(10.0, 10.1), (14.5, 14.6)], ids=["injected", "healed"])
def test_no_pass_if_the_good_probe_came_while_the_fault_was_being(probe):
    def slowly(record):
        return record._replace(in_force=(10.5, 14.0)) if of(FaultEnded, id=1)(record) else record

    check = probed((*probe, True), (12.0, 12.1, False), sometimes=True, change=slowly, **DELAY)
    assert check.result == "fail"


def test_no_pass_if_the_only_probe_outlasts_its_window():
    assert probed((10.1, 16.0, True), kind="command", **DELAY).result == "inconclusive"


def test_no_pass_if_all_probes_came_before_the_first_fault():
    assert probed((0.5, 0.6, True), window="always").result == "inconclusive"


def test_no_pass_if_the_probes_were_blind():
    blind = Probe(20.1, 0, False, "unknown namespace 'prod'", blind=True)
    check = judged(blind, expect=[{"object": {"ref": "pods", "absent": True}}]).decisive
    assert (check.result, "unknown namespace" in check.text) == ("inconclusive", True)


def test_no_pass_if_a_condition_held_at_first_and_broke_later():
    check = probed((20.0, 20.1, True), (20.2, 20.3, False), (20.3, 20.4, False))
    assert (check.result, check.violation.t) == ("fail", 20.3)


def test_no_pass_hides_the_attempts_that_failed():
    check = probed((20.0, 20.1, False), (20.2, 20.3, True), kind="command")
    assert (check.result, "seen at 20.1" in check.remark) == ("pass", True)
    probes = Probe(20.1, 0, False, "5 writes lost"), Probe(20.3, 0, True)
    verdict = judged(*probes, expect=[{"command": {"run": "./lost.sh", "name": "kept"}}])
    assert ", but kept failed before it held" in verdict.headline


def test_no_blame_for_a_probe_that_began_in_an_expected_outage():
    outage = [{"outage": {"window": {"fault": "delay"}, "grace": "1s"}}]
    probes = (3.0, 3.1, True), (14.0, 18.0, False), (18.0, 18.1, True)
    assert probed(*probes, window="always", outage=outage).result == "pass"


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"ref": "pod/web-*", "absent": True}, "no Pod can be called web-"),
        (
            {"ref": "deploy/a", "jsonPath": ".status.unavailable", "equals": 0},
            "unavailableReplicas",
        ),
        ({"ref": "pods", "jsonPath": "{.status.containerStatuses[*].restarts}"}, "restartCount"),
        ({"ref": "pods", "once": True, "window": "during"}, "cannot be combined"),
    ],
    ids=["name", "field", "field in a list", "once"],
)
def test_no_pass_if_a_condition_names_what_cannot_exist(fields, words):
    with pytest.raises(Invalid, match=words):
        check_references([EXPECTATION.read({"object": fields})], [], [])


@pytest.mark.parametrize(
    "path",
    [
        ".metadata.labels.app",
        ".metadata.labels['a.b/c']",
        '.status.conditions[?(@.type=="Ready")].status',
        "$.spec.containers[0].resources.limits.cpu",
        "..restartCount",
        ".metadata.annotations.example\\.com/x",
    ],
)
def test_no_blame_for_a_path_that_can_exist(path):
    entry = EXPECTATION.read({"object": {"ref": "pods", "jsonPath": path}})
    assert check_references([entry], [], []) is None


# The control plane


def test_no_pass_if_the_cluster_was_healthy_only_for_a_moment():
    verdict = judged(Health(21.0, ("raft-1 is down",)), End(60.0), drop=of(End))
    assert troubles(verdict) == {"healthy": "fail"}


def test_no_pass_if_the_checksum_of_one_member_was_never_compared():
    assert troubles(judged(drop=of(Checksum, member="raft-3"))) == {"checksums": "inconclusive"}


def test_no_pass_if_one_of_two_loads_had_no_watcher():
    assert judged(LoadStarted(0.0, "store", "store")).check("watches").result == "inconclusive"


def test_no_pass_if_acknowledged_writes_have_no_revisions_to_compare():
    verdict = judged(
        change=lambda r: r._replace(revision=0) if of(Op)(r) else r, drop=of(WatchEvent)
    )
    assert verdict.check("writes").result == "inconclusive"


# The verdict


def test_no_pass_if_a_measurement_is_beyond_its_limit_or_no_number():
    def measuring(value):
        return mine(
            lambda self, _: self.conclude("fine", (), [Measurement("lost", value, limit=0)])
        )

    results = [measuring(value).result for value in (0, 3, math.inf, math.nan)]
    assert results == ["pass", "fail", "fail", "inconclusive"]
    assert json.dumps(measuring(math.nan).to_json(), allow_nan=False)


def test_no_pass_if_all_checks_were_skipped():
    assert mine(lambda self, _: self.skip("not today")).result == "inconclusive"


def test_no_pass_hides_that_nothing_checked_the_data_of_pods_that_were_hit():
    caveat = "the data in the affected pods was not checked"
    assert judged(expect=[{"errors": "50%"}]).headline.endswith(f", but {caveat}")
    assert judged(Probe(20.1, 0, True), expect=[{"command": "./lost.sh"}]).caveats == []

    def on_node(record):
        return record._replace(targets=("node-2",)) if of(FaultStarted, id=1)(record) else record

    assert judged(change=on_node).caveats == [caveat]
    assert judged(drop=of(FaultStarted, id=1)).caveats == []


def test_no_pass_hides_that_no_recovery_was_expected():
    assert "an outage until the end" in judged(expect=[{"outage": {"window": "always"}}]).headline


def test_no_pass_hides_that_there_was_no_fault():
    assert judged(drop=of(FaultStarted)).headline.endswith(", but no fault was injected")


def test_no_pass_of_the_control_plane_speaks_for_the_writes_of_an_application():
    write = Op(1.0, 1.0, 1.1, "redis", "put", "ok", "k", "v")
    verdict = judged(LoadStarted(0.0, "redis", "mine"), write)
    assert verdict.check("writes") == judged().check("writes")
    assert verdict.check("writes").subject == "controlPlane"
