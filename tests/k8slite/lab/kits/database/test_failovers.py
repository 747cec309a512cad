"""A required failover counts only once the application can write again."""

import pytest

from k8slite.lab.journal import AppState
from k8slite.lab.journal.application_records import EndpointClient, WriteEndpoint
from tests.k8slite.lab.kits.database.failover_model import (
    END,
    FAULT,
    HEALING,
    NEW,
    OLD,
    PODS,
    PROMOTION,
    Story,
    Stretch,
)


def failover_check(first_write, members=PODS):
    """db-1 is promoted during the fault, and takes writes from `first_write` on."""
    story = Story(options={"maxLoss": "bounded", "failover": "the operator"}, members=members)
    story.stretches = [Stretch(OLD, 0.0, FAULT), Stretch(NEW, first_write, END)]
    story.records += [WriteEndpoint(0.0, "data", "db-rw", "db-rw")]
    story.records += [EndpointClient(0.0, "data", "app", "db-rw", anew=True)]
    story.lead(PROMOTION, NEW)
    return story.tell().checks()["failover/data"]


@pytest.mark.parametrize("first_write", [PROMOTION, HEALING - 2])
def test_a_successor_that_serves_the_application_passes(first_write):
    check = failover_check(first_write)
    assert (check.result, check.notes) == ("pass", [])


def test_a_successor_that_takes_no_write_until_the_primary_is_back_fails():
    check = failover_check(HEALING + 1)
    assert check.result == "fail"
    assert [diagnosis.cause for diagnosis in check.violation.diagnoses] == ["unusableSuccessor"]


@pytest.mark.parametrize(
    ("manager", "hit", "cause"),
    [
        ("the operator default/op", ["op-0"], "managerDown"),
        ("Sentinel", ["op-0", "s-0", "s-1"], "managersTogether"),
        ("Sentinel", ["op-0", "s-0"], "noFailover"),
    ],
)
def test_only_the_manager_that_should_fail_over_is_blamed_for_being_down(manager, hit, cause):
    story = Story(options={"maxLoss": "bounded", "failover": manager}, also_hit=hit)
    story.stretches = [Stretch(OLD, 0.0, FAULT), Stretch(OLD, HEALING, END)]
    story.records += [AppState(0.0, "operator", ["op-0"])]
    story.records += [AppState(0.0, "sentinel", ["s-0", "s-1", "s-2"])]
    violation = story.tell().checks()["failover/data"].violation
    assert [diagnosis.cause for diagnosis in violation.diagnoses] == [cause]


def test_a_lone_survivor_may_wait_for_a_replica():
    check = failover_check(HEALING + 1, members=(OLD, NEW))
    assert check.result == "pass"
    assert "took no write" in check.notes[0]
