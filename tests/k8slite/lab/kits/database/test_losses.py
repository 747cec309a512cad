"""The judgement of lost writes, on random failovers whose truth is known."""

import random

import pytest

from k8slite.lab.engines import ENGINES
from k8slite.lab.journal import measures
from k8slite.lab.journal.application_records import MemberRolledBack, Replicated, ReplicationLag
from k8slite.lab.journal.service_records import PodTerminating
from k8slite.lab.journal.work_records import PodProcess
from k8slite.lab.kits.database.runs import durability_of
from tests.k8slite.lab.kits.database.failover_model import (
    END,
    FAULT,
    HEALING,
    NEW,
    OLD,
    PROMOTION,
    STEP,
    THIRD,
    Story,
    Stretch,
    failover,
    restarts_as_primary,
)

SEEDS = range(4)
FAULTS = ("node", "partition", "evict")


def bounded(rng, fault=None, **changes):
    """A failover with a loss that asynchronous replication allows, and harmless distractions."""
    fault = fault or rng.choice(FAULTS)
    stays = {"node": 0, "partition": rng.randint(0, 9), "evict": rng.randint(0, 6)}[fault]
    goes_on = 0 if fault == "node" else stays + rng.randint(0, 3)
    shape = {"tail": rng.randint(1, 9), "goes_on": goes_on, "application_stays": stays}
    story = failover(fault, **shape | changes, names_servers=rng.random() < 0.5)
    if rng.random() < 0.5:
        restarts_as_primary(story, THIRD, rng.randint(33, 36), rng.randint(1, 33))
        story.names_servers = True  # the writes' fate cannot tell two losers apart
    if rng.random() < 0.5:  # a sidecar restarts, and the server's connections stay
        story.records.append(PodProcess(PROMOTION + 1.2, OLD, "started"))
    return story


def value(check, name):
    return next((m.value for m in check.measurements if m.name == name), 0)


def judged(story):
    """The check of the writes, once its counts have been compared with the truth."""
    check = story.checks()["data"]
    counted = value(check, measures.LOST), value(check, measures.LOST_UNROUTED)
    assert counted == (len(story.lost()), len(story.lost(counts=False)))
    return check


def assert_fails(story, words, cause):
    check = judged(story)
    assert check.result == "fail"
    assert words in check.text
    assert [diagnosis.cause for diagnosis in check.violation.diagnoses] == [cause] * bool(cause)


@pytest.fixture(params=SEEDS)
def rng(request):
    return random.Random(request.param)


@pytest.mark.parametrize("fault", FAULTS)
def test_the_last_writes_of_a_primary_that_then_stops_are_tolerated(rng, fault):
    story = bounded(rng, fault).tell()
    check = judged(story)
    assert check.result == "pass"
    assert check.text.startswith(f"lost {len(story.lost())} unreplicated writes")


@pytest.mark.parametrize("unit", ["writes", "seconds"])
def test_a_limit_holds_exactly(rng, unit):
    story = bounded(rng).tell()
    lost = story.lost()
    covered = round(1000 * (lost[-1].end - lost[0].end))
    limits = (len(lost), len(lost) - 1)
    if unit == "seconds":
        limits = (f"{covered + 1}ms", f"{covered - 1}ms")
    story.options = {"maxLoss": limits[0]}
    assert judged(story).result == "pass"
    story.options = {"maxLoss": limits[1]}
    assert_fails(story, "more than the limit", "asynchronousReplication")


@pytest.mark.parametrize(
    ("seen", "everywhere", "result"),
    [(FAULT - 0.1, False, "fail"), (FAULT + 1, True, "fail"), (FAULT + 1, False, "pass")],
)
def test_a_write_is_safe_on_all_members_or_on_two_before_the_fault(rng, seen, everywhere, result):
    story = bounded(rng).tell()
    write = rng.choice([call for call in story.lost() if call.end < FAULT - 0.1])
    story.records.append(Replicated(seen, "data", [write.value], everywhere))
    story.records.append(Replicated(1.0, "another load", [write.value], True))
    check = judged(story)
    assert check.result == result
    assert ("of which 1 had been replicated" in check.text) == (result == "fail")


def test_any_loss_breaks_a_promise(rng):
    story = bounded(rng).tell()
    story.settings = {"synchronous_commit": "on", "synchronous_standby_names": "*"}
    assert_fails(story, "synchronous replication promises", "")
    story.settings["synchronous_commit"] = rng.choice(["local", "off"])
    assert judged(story).result == "pass"


def test_writes_from_long_before_the_fault_must_survive(rng):
    story = bounded(rng, tail=rng.randint(11, 14)).tell()
    assert_fails(story, "more than 10 seconds before the fault", "asynchronousReplication")


def test_a_primary_that_is_cut_off_must_stop(rng):
    story = bounded(rng, "partition", goes_on=HEALING - FAULT + rng.randint(-1, 3)).tell()
    assert_fails(story, "grows with the partition", "unfencedPrimary")


def test_a_restart_does_not_excuse_a_primary_that_is_still_cut_off(rng):
    story = failover("partition", tail=1)
    story.records.append(PodProcess(FAULT + 2, OLD, "started"))
    start = FAULT + rng.randint(3, 10)
    story.stretches.append(Stretch(OLD, start, HEALING, is_lost=True, has_application=False))
    assert_fails(story.tell(), "grows with the partition", "unfencedPrimary")


@pytest.mark.parametrize(("seconds", "result"), [(25, "pass"), (35, "fail")])
def test_a_primary_that_wakes_up_must_soon_be_demoted(seconds, result):
    story = failover(tail=1)
    story.stretches.append(Stretch(OLD, HEALING, HEALING + seconds, True, has_application=False))
    assert judged(story.tell()).result == result


def test_a_planned_handover_must_take_the_application_along(rng):
    stays = PROMOTION - FAULT + rng.randint(3, 9)
    story = bounded(rng, "evict", application_stays=stays, goes_on=stays).tell()
    assert_fails(story, "after the handover", "lossyHandover")


@pytest.mark.parametrize(("overlap", "result"), [(1, "pass"), (4, "fail"), (9, "fail")])
def test_a_handover_begins_with_the_promotion_even_if_the_successor_refuses_writes(overlap, result):
    """A successor may wait for a replica, while the replicas stay with the former primary."""
    stays = PROMOTION - FAULT + overlap
    story = failover("evict", application_stays=stays, goes_on=stays)
    story.stretches[-1].start = PROMOTION + overlap + 3
    check = judged(story.tell())
    assert check.result == result
    assert ("after the handover" in check.text) == (result == "fail")


def test_a_handover_does_not_begin_with_a_role_that_the_successor_gave_up_again():
    story = failover("evict", application_stays=PROMOTION - FAULT, goes_on=PROMOTION - FAULT)
    story.lead(FAULT + 1, OLD, NEW)
    story.lead(FAULT + 2, OLD)
    assert judged(story.tell()).result == "pass"


def test_only_the_applications_writes_spoil_a_handover(rng):
    assert judged(bounded(rng, "evict", goes_on=14).tell()).result == "pass"


@pytest.mark.parametrize("fault", FAULTS)
def test_the_successors_writes_must_survive(rng, fault):
    story = failover(fault, names_servers=rng.random() < 0.5)
    reversed_at = PROMOTION + rng.randint(1, 6)
    story.stretches[-1] = Stretch(NEW, PROMOTION, reversed_at, is_lost=True)
    story.stretches.append(Stretch(OLD, reversed_at + 1, END))
    story.lead(reversed_at, OLD)
    story.records.append(PodTerminating(reversed_at + 3, NEW))  # its own turn excuses nothing
    assert_fails(story.tell(), "db-1 acknowledged", "reversedFailover")


def test_a_successor_that_is_evicted_in_turn_may_lose_its_last_writes(rng):
    story = failover("evict", tail=1)
    evicted = PROMOTION + rng.randint(3, 8)
    story.stretches[-1] = Stretch(NEW, PROMOTION, evicted - 1)
    story.stretches += [Stretch(NEW, evicted - 1, evicted, True), Stretch(THIRD, evicted + 1, END)]
    story.records.append(PodTerminating(evicted, NEW))
    story.lead(evicted + 1, THIRD)
    assert judged(story.tell()).result == "pass"


@pytest.mark.parametrize("next_primary", [OLD, THIRD])
def test_a_successor_that_is_evicted_in_turn_must_not_lose_its_whole_term(rng, next_primary):
    story = failover("evict", names_servers=rng.random() < 0.5)
    evicted = PROMOTION + rng.randint(2, 8)
    story.stretches[-1] = Stretch(NEW, PROMOTION, evicted, is_lost=True)
    story.stretches.append(Stretch(next_primary, evicted + 1, END))
    story.records += [PodProcess(evicted - 1, OLD, "started"), PodTerminating(evicted, NEW)]
    story.lead(evicted + 1, next_primary)
    assert_fails(story.tell(), "its successor never replicated", "stalePromotion")


@pytest.mark.parametrize("has_application", [False, True])
def test_a_returning_primary_fails_only_if_an_endpoint_leads_to_it(rng, has_application):
    story = failover(tail=rng.randint(0, 3), names_servers=rng.random() < 0.5)
    restarts_as_primary(story, OLD, HEALING + 2, rng.randint(1, 25), has_application)
    story.tell()
    if has_application:
        assert_fails(story, "had been replaced and had restarted", "returnedPrimary")
    else:
        check = judged(story)
        assert check.result == "pass"
        assert check.notes[0].startswith(f"db-0 took and lost {len(story.lost(False))} direct")


def test_a_primary_that_restarts_before_the_failover_has_not_been_replaced():
    story = failover(tail=1)
    restarts_as_primary(story, OLD, FAULT + 2, 8, has_application=True)
    assert judged(story.tell()).result == "pass"


@pytest.mark.parametrize("downtime", [0.5, 2])
def test_an_endpoint_that_led_to_a_server_does_not_count_for_its_next_start(downtime):
    story = failover(options={"maxLoss": 0})
    story.records.append(PodProcess(FAULT + downtime - 0.1, OLD, "started"))
    story.stretches.append(Stretch(OLD, FAULT + downtime, PROMOTION, True, False, counts=False))
    assert judged(story.tell()).result == "pass"


def test_unrouted_writes_break_neither_a_promise_nor_a_limit_unless_they_were_replicated(rng):
    story = failover(engine="etcd", options={"maxLoss": 0})
    restarts_as_primary(story, THIRD, HEALING, rng.randint(1, 35))
    assert judged(story.tell()).result == "pass"
    story.records.append(Replicated(END, "data", [story.lost(False)[0].value], True))
    assert story.checks()["data"].result == "fail"


def test_a_lone_primary_is_not_blamed_because_an_endpoint_leads_to_it_later():
    story = failover("evict")
    restarts_as_primary(story, THIRD, PROMOTION + 1, 3)
    story.stretches[3].end = 28
    story.stretches.append(Stretch(THIRD, 28, END))
    assert judged(story.tell()).result == "pass"


def test_a_member_without_replicated_data_must_not_serve_the_application(rng):
    story = failover(tail=2).tell()
    for call in story.lost()[:2]:
        story.records = [*story.records[:1], MemberRolledBack(FAULT, "data", OLD, 5, [call.value])]
        assert judged(story).result == ("fail" if call.process == "app" else "pass")


def test_a_loss_without_a_fault_on_its_member_fails():
    story = Story(members=(NEW, OLD, THIRD))
    story.stretches = [Stretch(NEW, 0, 14), Stretch(NEW, 14, 15, True), Stretch(NEW, 15, END)]
    story.lead(STEP, NEW)
    assert_fails(story.tell(), "while no fault was hitting it", "")


def test_a_fault_on_a_primary_that_took_no_writes_tests_nothing():
    story = Story(stretches=[Stretch(OLD, 0, FAULT - 6), Stretch(NEW, PROMOTION, END)])
    assert judged(story.tell()).result == "inconclusive"


def test_a_primary_that_got_no_write_late_in_the_partition_may_not_have_stopped():
    story = failover("partition", goes_on=5).tell()
    story.calls = [c for c in story.calls if not (c.process == OLD and FAULT + 5 < c.t < HEALING)]
    assert judged(story).result == "inconclusive"


def test_the_time_between_two_losses_does_not_count_for_the_limit():
    story = failover(tail=2, options={"maxLoss": "4s"})
    story.stretches.append(Stretch(OLD, HEALING, HEALING + 2, True, has_application=False))
    check = judged(story.tell())
    assert (check.result, round(value(check, measures.LOST_TIME))) == ("pass", 3)


def test_evicting_a_lone_primary_does_not_make_its_writes_count():
    story = failover("evict", options={"maxLoss": 0})
    restarts_as_primary(story, THIRD, PROMOTION + 1, 6)
    story.records.append(PodTerminating(PROMOTION + 4, THIRD))
    assert judged(story.tell()).result == "pass"


def test_a_load_that_did_not_outlast_the_lag_is_inconclusive(rng):
    story = bounded(rng).tell()
    story.records += [ReplicationLag(FAULT, "data", NEW, 8.0)]
    assert story.checks()["members/data"].notes == ["db-1 was 8s behind before the fault"]
    story.records += [ReplicationLag(FAULT, "data", THIRD, 6.0, outlasted=False)]
    assert judged(story).result == "inconclusive"


@pytest.mark.parametrize(
    ("engine", "settings", "result"),
    [
        ("mongodb", {}, "inconclusive"),
        ("mongodb", {"replicaSet": "rs", "w": "1"}, "pass"),
        ("postgresql", {}, "inconclusive"),
        ("postgresql", {"synchronous_commit": "on"}, "inconclusive"),
        ("postgresql", {"synchronous_commit": "local"}, "pass"),
        ("postgresql", {"synchronous_standby_names": ""}, "pass"),
        ("mysql", {}, "inconclusive"),
        ("mysql", {"sync_binlog": "1"}, "pass"),  # a server without either plugin
        ("redis", {}, "pass"),  # no setting makes its replication synchronous
        ("etcd", {}, "fail"),
        ("of-a-later-release", {}, "pass"),
    ],
)
def test_unread_settings_never_excuse_a_loss(engine, settings, result):
    check = judged(failover(tail=1.0, engine=engine, settings=settings).tell())
    assert check.result == result
    assert ("from db-0: run the test again" in check.text) == (result == "inconclusive")


def test_unread_settings_do_not_matter_if_nothing_is_lost():
    assert judged(failover(settings={}).tell()).result == "pass"


SINGLE_SERVERS = [
    ("postgresql", {"synchronous_commit": "on", "fsync": "on"}, "fail", "promises no loss"),
    ("postgresql", {"synchronous_commit": "on", "fsync": "off"}, "pass", "lost (fsync=off)"),
    ("redis", {"appendonly": "yes", "appendfsync": "always"}, "fail", "promises no loss"),
    ("redis", {"appendonly": "yes", "appendfsync": "no"}, "pass", "(appendfsync=no)"),
    ("redis", {"appendonly": "yes", "appendfsync": "unknown"}, "inconclusive", "unknown"),
    ("redis", {"appendonly": "no", "appendfsync": "unknown"}, "pass", "(appendonly=no)"),
    ("mysql", {"innodb_flush_log_at_trx_commit": "1", "sync_binlog": "0"}, "fail", "promises"),
    ("mysql", {"innodb_flush_log_at_trx_commit": "2"}, "pass", "commit=2)"),
    (
        "mysql",
        {"innodb_flush_log_at_trx_commit": "1", "sync_binlog": "0", "log_bin": "ON"},
        "pass",
        "(sync_binlog=0)",
    ),
]


@pytest.mark.parametrize(("engine", "settings", "result", "words"), SINGLE_SERVERS)
def test_a_single_server_may_lose_only_what_it_is_known_not_to_sync(
    engine, settings, result, words
):
    story = Story(members=(OLD,), engine=engine, settings=settings)
    story.stretches = [Stretch(OLD, 0, 14), Stretch(OLD, 14, 15, True), Stretch(OLD, HEALING, END)]
    assert judged(story.tell()).result == result
    assert words in durability_of(ENGINES[engine], settings, 1)


def test_the_fix_of_a_single_server_names_the_setting_that_is_off():
    settings = {"synchronous_commit": "on", "fsync": "off"}
    story = Story(members=(OLD,), settings=settings, options={"maxLoss": 0})
    story.stretches = [Stretch(OLD, 0, 14), Stretch(OLD, 14, 15, True), Stretch(OLD, HEALING, END)]
    fix = judged(story.tell()).violation.diagnoses[0].fix
    assert fix == "set `fsync = on` instead of `off`; each write then waits for the disk"


def test_a_power_loss_that_takes_everything_is_blamed_on_the_setting_that_is_off():
    story = Story("power-loss", members=(OLD,), settings={"fsync": "off"})
    story.stretches = [Stretch(OLD, 0, FAULT, is_lost=True), Stretch(OLD, HEALING, END)]
    fix = judged(story.tell()).violation.diagnoses[0].fix
    assert fix == "set `fsync = on` instead of `off`; each write then waits for the disk"


def test_fencing_that_cannot_be_read_is_not_taken_to_be_off():
    unread = {"appendonly": "yes", "min-replicas-max-lag": "unknown"}
    assert ENGINES["redis"].fencing_lag({**unread, "min-replicas-to-write": "unknown"}) == 60
    assert ENGINES["redis"].fencing_lag({**unread, "min-replicas-to-write": "0"}) == 0
