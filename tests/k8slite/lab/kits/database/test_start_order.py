"""`OrderedReady` is blamed only if it keeps a majority of voting members from being created."""

import pytest

from k8slite.lab.journal import Readiness
from k8slite.lab.journal.service_records import ObjectSettings, PodSettings
from tests.k8slite.lab.kits.database.failover_model import END, FAULT, OLD, PODS, Story, Stretch

STUCK = ("unready", "gone", "gone")


def diagnosis_of(policy="OrderedReady", states=STUCK, engine="rabbitmq"):
    story = Story(stretches=[Stretch(OLD, 0.0, FAULT)], engine=engine, has_reads=False)
    story.lead(FAULT + 1)
    spec = {"podManagementPolicy": policy}
    story.records.append(ObjectSettings(END, "apps/v1", "StatefulSet", "default/db", spec))
    for pod, state in zip(PODS, states, strict=True):
        story.records.append(PodSettings(0.0, pod, owner="StatefulSet", owner_name="db"))
        story.records.append(Readiness(FAULT + 1, "pod", pod, state))
    (diagnosis,) = story.tell().checks()["members/data"].violation.diagnoses
    return diagnosis


def test_a_first_pod_that_waits_for_uncreated_peers_gets_parallel_starts():
    diagnosis = diagnosis_of()
    (change,) = diagnosis.changes
    assert (diagnosis.cause, change.target.name) == ("orderedStart", "db")
    assert (change.path, change.new) == (("spec", "podManagementPolicy"), "Parallel")


@pytest.mark.parametrize(
    "other",
    [
        {"policy": "Parallel"},
        {"states": ("ready", "unready", "gone")},
        {"states": ("unready", "unready", "unready")},
        {"engine": "postgresql"},
    ],
)
def test_the_order_is_not_blamed_if_no_majority_waits_for_it(other):
    assert diagnosis_of(**other).cause == "noPrimary"
