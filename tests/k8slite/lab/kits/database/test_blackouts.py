"""The judgement of a power loss of all members."""

import pytest

from k8slite.lab.journal import Journal, codec
from k8slite.lab.journal.application_records import DataGone, MemberSettings, Replicated
from k8slite.lab.kits.database.checks import DatabaseHistory, SurvivesPowerLoss
from tests.k8slite.lab.kits.database.failover_model import (
    END,
    FAULT,
    HEALING,
    NEW,
    OLD,
    THIRD,
    Story,
    Stretch,
)

GALERA = {"wsrep_on": "ON", "innodb_flush_log_at_trx_commit": "2"}
SYNCING = {**GALERA, "innodb_flush_log_at_trx_commit": "1"}


def records_of(journal):
    return [record for kind in codec.TYPES.values() for record in journal.of(kind)]


def blackout(tail, settings=GALERA, fault="power-loss", *, persistent=True, **fields):
    """All members die, and lose their last `tail` seconds of writes, which all of them had."""
    fields = {"also_hit": (NEW, THIRD), "engine": "mysql", **fields}
    story = Story(fault, settings=settings, **fields)
    story.stretches = [
        Stretch(OLD, 0.0, FAULT - tail),
        Stretch(OLD, FAULT - tail, FAULT, is_lost=True),
        Stretch(OLD, HEALING, END),
    ]
    story.tell().records.append(Replicated(FAULT, "data", [c.value for c in story.lost()], True))
    records = records_of(story.journal())
    return Journal(
        [r._replace(persistent=persistent) if type(r) is MemberSettings else r for r in records]
    )


def writes_of(journal):
    return next(iter(DatabaseHistory().check(journal)))


def causes_of(check):
    return [diagnosis.cause for diagnosis in check.violation.diagnoses]


def test_unsynced_writes_are_a_bounded_loss_although_they_were_replicated():
    check = writes_of(blackout(1))
    assert check.result == "pass"
    assert check.text.startswith("lost 4 unsynced writes")
    assert "innodb_flush_log_at_trx_commit=2" in check.text


def test_unsynced_writes_count_towards_the_limit():
    check = writes_of(blackout(1, options={"maxLoss": 3}))
    assert (check.result, causes_of(check)) == ("fail", ["unsyncedWrites"])
    assert "more than the limit of 3" in check.text


@pytest.mark.parametrize(
    "changes",
    [
        {"tail": 8},
        {"settings": SYNCING},
        {"also_hit": (NEW,)},
        {"fault": "kill"},
        {"persistent": False},
        {"engine": "etcd", "settings": {}},
        {"engine": "redis", "settings": {"appendonly": "no"}},
    ],
    ids=str,
)
def test_a_loss_that_no_deferred_sync_explains_fails(changes):
    assert writes_of(blackout(**{"tail": 1, **changes})).result == "fail"


def test_a_replica_set_of_one_promises_nothing_without_syncs_and_is_told_to_sync():
    journals = "writeConcernMajorityJournalDefault"
    settings = {"replicaSet": "shop", "defaultWriteConcern": "majority", journals: "false"}
    story = Story("power-loss", engine="mongodb", settings=settings, members=(OLD,))
    story.options = {"maxLoss": 0}
    story.stretches = [
        Stretch(OLD, 0.0, FAULT - 1),
        Stretch(OLD, FAULT - 1, FAULT, is_lost=True),
        Stretch(OLD, HEALING, END),
    ]
    check = writes_of(story.tell().journal())
    assert causes_of(check) == ["unsyncedWrites"]
    assert f"{journals}: true" in check.violation.diagnoses[0].fix


def test_an_unknown_store_gets_no_excuse_but_a_cause():
    check = writes_of(blackout(1, {}, engine=""))
    assert (check.result, causes_of(check)) == ("fail", ["unsyncedWrites"])
    assert "sync each write" in check.violation.diagnoses[0].fix


def test_vanished_data_fails_although_all_of_it_was_unsynced():
    journal = Journal([*records_of(blackout(1)), DataGone(END, "data", "no such table")])
    check = writes_of(journal)
    assert check.result == "fail"
    assert "no such table" in check.text


@pytest.mark.parametrize(
    ("fields", "result"),
    [
        ({"settings": SYNCING, "options": {"maxLoss": 0}}, "pass"),
        ({}, "pass"),
        ({"options": {"maxLoss": 0}}, "fail"),
        ({"engine": "redis", "settings": {"appendonly": "yes", "appendfsync": "no"}}, "pass"),
        ({"engine": "redis", "settings": {"appendonly": "no"}}, "fail"),
        ({"engine": "", "settings": {}}, "inconclusive"),
    ],
    ids=str,
)
def test_without_a_real_power_loss_the_settings_decide(fields, result):
    journal = blackout(0, fault="kill", **fields)
    assert SurvivesPowerLoss(load="data").check(journal).result == result


def test_the_settings_fail_a_real_power_loss_that_happened_to_take_nothing():
    journal = blackout(0, options={"maxLoss": 0})
    assert writes_of(journal).result == "pass"
    assert SurvivesPowerLoss(load="data").check(journal).result == "fail"
