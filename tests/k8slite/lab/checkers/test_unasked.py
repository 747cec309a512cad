"""A run that could not ask its question does not pass."""

import pytest

from k8slite.lab.checkers.run.untested import Untested
from k8slite.lab.journal import AppState, End, Journal, LoadStarted, Phase
from k8slite.lab.journal.application_records import IndirectClients, MemberRolledBack
from k8slite.lab.journal.work_records import WorkWatched
from k8slite.lab.kits.database.checks import SurvivesPowerLoss, SurvivesRescheduling
from k8slite.lab.kits.leader.limits import WorkSeen
from k8slite.lab.kits.service.checks import Serving
from tests.k8slite.lab.kits.database import failover_model as model
from tests.k8slite.lab.kits.leader.test_late_work import (
    A,
    B,
    fault,
    holding,
    journal_of,
    lines,
    work,
)
from tests.k8slite.lab.kits.service.test_notes import request


def work_seen(*groups, busy=False, after=""):
    """Judge a takeover in which the pods did only this work."""
    idle = [WorkWatched(0, "ctl", "x/lock", 10, busy), Phase(0, "steps"), End(80)]
    idle += [AppState(0, "ctl", (A, B), [A]), *holding(A, 0, 10), *holding(B, 22)]
    added = [record for group in groups for record in group]
    return WorkSeen(of="ctl", after=after).check(Journal([*idle, *added]))


@pytest.mark.parametrize(
    ("groups", "busy", "result"),
    [
        ([], False, "inconclusive"),
        ([], True, "inconclusive"),
        ([work(A, 0, 10)], False, "pass"),
        ([lines(A, 0, 10)], False, "pass"),
        ([work(B, 22, 40)], False, "pass"),
        ([work(A, 1, 2), work(B, 22, 25)], False, "inconclusive"),
        ([work(A, 1, 2), work(B, 22, 25)], True, "pass"),
    ],
)
def test_work_that_each_new_leader_does_only_once_does_not_show_when_it_stops(groups, busy, result):
    check = work_seen(*groups, busy=busy)
    assert check.result == result
    assert ("--work COMMAND" in check.text) == (result != "pass")


@pytest.mark.parametrize(("stop", "result"), [(39, "inconclusive"), (50, "pass")])
def test_work_must_be_seen_after_the_named_fault(stop, result):
    assert work_seen(fault("kill"), work(B, 22, stop), after="kill").result == result


@pytest.mark.parametrize(
    ("unless", "result"), [("", "inconclusive"), ("kill", "inconclusive"), ("stall-leases", "pass")]
)
def test_a_known_gap_is_closed_only_by_its_fault(unless, result):
    assert Untested(reason="add a thing", unless=unless).check(journal_of()).result == result


@pytest.mark.parametrize(
    ("statuses", "options", "result"),
    [([302], {}, "inconclusive"), ([302, 200], {}, "pass"), ([302], {"status": [302]}, "pass")],
)
def test_a_load_that_gets_only_unexpected_redirects_is_no_pass(statuses, options, result):
    ops = [request(n, status=statuses[n % len(statuses)]) for n in range(1, 20)]
    load = LoadStarted(0, ops[0].load, "http", options=options)
    (check,) = Serving().check(Journal([load, Phase(0, "recovery"), *ops, End(21)]))
    assert check.result == result


ALWAYS = {"appendonly": "yes", "appendfsync": "always"}
EVERYSEC = ALWAYS | {"appendfsync": "everysec"}
NEVER = ALWAYS | {"appendfsync": "no"}
ASYNCHRONOUS = {"synchronous_commit": "off", "fsync": "on"}


def story_of(shape, **options):
    """The primary's node is killed, and no write is lost."""
    if shape == "failover":
        return model.failover(**options).tell()
    story = model.Story(members=model.PODS[:1] if shape == "single" else model.PODS, **options)
    story.stretches = [model.Stretch(model.OLD, 0, model.END)]
    return story.tell()


@pytest.mark.parametrize(
    ("shape", "engine", "settings", "limit", "result"),
    [
        ("single", "redis", ALWAYS, 0, "pass"),
        ("single", "redis", NEVER, 0, "fail"),
        ("single", "redis", NEVER, "bounded", "fail"),
        ("single", "redis", EVERYSEC, 0, "fail"),
        ("single", "redis", EVERYSEC, "1s", "fail"),
        ("single", "redis", EVERYSEC, "5s", "pass"),
        ("single", "redis", EVERYSEC, 5, "fail"),
        ("single", "redis", EVERYSEC, 50, "pass"),
        ("single", "redis", EVERYSEC, "bounded", "pass"),
        ("single", "redis", {}, 0, "inconclusive"),
        ("single", "postgresql", ASYNCHRONOUS, "bounded", "pass"),
        ("single", "postgresql", ASYNCHRONOUS | {"fsync": "off"}, "bounded", "fail"),
        ("single", "mysql", {"innodb_flush_log_at_trx_commit": "2"}, 0, "fail"),
        ("single", "mongodb", {"w": "1"}, 0, "fail"),
        ("single", "etcd", {}, 0, "pass"),
        ("failover", "redis", ALWAYS, 0, "pass"),
        ("failover", "redis", NEVER, "bounded", "pass"),
        ("failover", "redis", NEVER, 0, "fail"),
        ("failover", "redis", NEVER | {"WAIT": "1"}, 0, "pass"),
        ("failover", "mysql", {"innodb_flush_log_at_trx_commit": "2", "wsrep_on": "ON"}, 0, "pass"),
        ("replicas", "redis", EVERYSEC, "bounded", "fail"),
        ("replicas", "postgresql", ASYNCHRONOUS, "bounded", "pass"),
    ],
)
def test_the_settings_decide_a_power_loss_that_was_only_a_kill(
    shape, engine, settings, limit, result
):
    story = story_of(shape, engine=engine, settings=settings, options={"maxLoss": limit})
    check = SurvivesPowerLoss(load="data").check(story.journal())
    assert check.result == result, check.text
    assert "settings" in (check.caveat or check.text)
    if result == "fail":
        (diagnosis,) = check.violation.diagnoses
        assert (diagnosis.cause, bool(diagnosis.fix)) == ("unsyncedWrites", True)


@pytest.mark.parametrize(("path", "result"), [("/mnt/db", "fail"), ("", "pass")])
def test_data_in_a_host_path_does_not_follow_its_pod(path, result):
    story = story_of("single", host_path=path)
    assert SurvivesRescheduling(load="data").check(story.journal()).result == result


@pytest.mark.parametrize(("leader", "result"), [(model.OLD, "inconclusive"), (model.NEW, "pass")])
def test_a_partition_in_which_no_client_reached_the_primary_is_no_pass(leader, result):
    story = model.failover("partition", options={})
    story.records.append(IndirectClients(0, "data", "db-rw"))
    story.lead(1, leader)
    check = story.tell().checks()["data"]
    assert (check.result, "direct: true" in check.text) == (result, result != "pass")


@pytest.mark.parametrize(("down", "result"), [(0.8, "inconclusive"), (15, "pass")])
def test_a_primary_that_restarts_empty_at_once_is_saved_only_by_luck(down, result):
    story = model.failover(healing=model.FAULT + down)
    model.restarts_as_primary(story, model.OLD, 33, 3)
    values = [call.value for call in story.tell().lost(counts=False)]
    story.records.append(MemberRolledBack(34, "data", model.OLD, 30, values))
    check = story.checks()["data"]
    assert (check.result, "without its data" in check.text) == (result, result != "pass")
