"""How `k8slite chaos leader` finds the Lease to test."""

import math

import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.journal.work_records import LeaseUpdated
from k8slite.lab.kits.leader.suite.discovery import (
    choose_lease,
    elections_by_workload,
    first_election,
    held_leases,
    is_meant,
)

WORKLOADS = {"x/ctl-a": "x/ctl", "x/ctl-b": "x/ctl", "x/hook-a": "x/hook"}


def chosen(holders, *audited):
    listed = [
        {"metadata": {"namespace": "y", "name": name}, "spec": {"holderIdentity": holder}}
        for name, holder in holders.items()
    ]
    return choose_lease(
        elections_by_workload(held_leases(listed, audited, WORKLOADS, 9), WORKLOADS)
    )


def test_only_a_lease_for_which_pods_compete_is_chosen():
    holders = {"beat-ctl-a": "ctl-a", "empty": "", "foreign": "host_1", "lock": "uuid"}
    assert chosen(holders, LeaseUpdated(8, 8, "y/lock", "uuid", pod="x/ctl-b")) == "y/lock"


def test_several_leases_of_one_workload_need_no_question():
    assert chosen({"bucket-1": "ctl-a_1", "bucket-0": "ctl-b_1"}) == "y/bucket-0"


@pytest.mark.parametrize(
    ("deployed", "namespace", "meant"),
    [(["x/ctl"], "", ["x/ctl"]), (["x/sample"], "", ["x/ctl", "y/certs"]), ([], "y", ["y/certs"])],
)
def test_the_manifests_and_the_namespace_narrow_the_choice(deployed, namespace, meant):
    writers = ["x/ctl", "y/certs"]
    assert [name for name in writers if is_meant(name, deployed, writers, namespace)] == meant


def test_the_user_chooses_among_several_workloads():
    with pytest.raises(Invalid, match=r"y/lock \(held by x/ctl\)\n  y/certs \(held by x/hook\)"):
        chosen({"lock": "ctl-a_1", "certs": "hook-a_1"})


@pytest.mark.parametrize(
    ("spec", "elected"),
    [
        ({"acquireTime": "1970-01-01T00:00:03.000000Z"}, 3),
        ({"acquireTime": "1970-01-01T00:00:30.000000Z", "leaseTransitions": 1}, math.inf),
        ({"acquireTime": "1970-01-01T00:00:49.900000Z", "leaseTransitions": 1}, 50),
        ({"acquireTime": "1970-01-01T00:00:55.000000Z", "leaseTransitions": 1}, 50),
        ({}, 50),
    ],
)
def test_the_age_of_a_leader_is_not_taken_for_its_start_up_time(spec, elected):
    assert first_election({"spec": spec}, first_seen=50) == elected
