"""The verdict on a cluster's health, from made-up observations."""

from __future__ import annotations

import random
from itertools import combinations

import pytest

from k8slite.cluster.health.probe import node_problem
from k8slite.cluster.health.reasons import listed
from k8slite.cluster.health.verdict import judge
from k8slite.cluster.settings.spec import ClusterSpec, components
from k8slite.lab.injection.entries import FaultEntry as Fault


def observed(**options):
    """The status of a healthy cluster, in which the first component of each role leads."""
    spec = ClusterSpec(**options)
    rows = {}
    for component in components(spec):
        first = component.number == 1
        row = {"role": component.role, "node": component.node, "state": "running"}
        row |= {"last_words": "", "last_exit": "", "status": {"leading": first}}
        if component.role == "raftkv":
            row["status"] = {
                "id": component.number,
                "role": "leader" if first else "follower",
                "term": 2,
                "leader": 1,
                "members": list(range(1, spec.raft_members + 1)),
                "raft_commit": 9000,
                "raft_applied": 9000,
                "db_size": 1,
                "quota": 100,
            }
        if component.role == "apiserver":
            row |= {"status": {"ready": True}, "probe": {"reads": True, "nodes": {}}}
        rows[component.name] = row
    status = {"name": spec.name, "spec": spec.to_json(), "ready_seconds": 1.0, "faults": []}
    return {**status, "components": rows}


def halt(status, state, *names, words=""):
    for name in names:
        status["components"][name] |= {"state": state, "status": {}, "last_words": words}
        status["components"][name] |= {"probe": {}}
    return status


def inject(status, *faults):
    status["faults"] += [fault.to_json() for fault in faults]
    return status


@pytest.mark.parametrize(
    ("options", "may_fail"),
    [
        ({}, 1),
        ({"control_planes": 1}, 0),
        ({"control_planes": 2}, 0),
        ({"control_planes": 4}, 1),
        ({"control_planes": 9}, 4),
        ({"control_planes": 1, "store": "memory"}, 0),
        ({"store": "etcd", "etcd_servers": "http://127.0.0.1:2379"}, None),
        ({"api_only": True, "nodes": 0}, 1),
        ({"runtime": "fake", "nodes": 50, "proxy": "none"}, 1),
    ],
)
def test_every_kind_of_cluster_can_be_healthy(options, may_fail):
    found = judge(observed(**options))
    assert (found.health, found.reasons, found.members_may_fail) == ("healthy", [], may_fail)


@pytest.mark.parametrize("state", ["paused", "killed", "crashed", "starting", "waiting", "running"])
def test_any_one_component_that_does_not_work_degrades_the_cluster_and_is_named(state):
    for name in observed()["components"].keys() - {"raftkv-1"}:
        found = judge(halt(observed(), state, name))
        assert found.health == "degraded"
        assert any(reason.startswith(f"{name} is ") for reason in found.reasons)
        assert found.members_may_fail == (0 if name.startswith("raftkv") else 1)


def test_a_leader_that_has_not_yet_noticed_the_loss_of_its_majority_is_no_quorum():
    cut = inject(observed(), Fault("raftkv-2", loss=1), Fault("raftkv-3", loss=1))
    full = inject(halt(observed(), "killed", "raftkv-2"), Fault("raftkv-3", disk_full=True))
    for status in (cut, full, halt(observed(), "paused", "raftkv-2", "raftkv-3")):
        found = judge(status)
        assert (found.health, found.members_may_fail) == ("unavailable", 0)
        assert found.reasons[0].startswith("no quorum")


@pytest.mark.parametrize("seed", range(40))
def test_the_tolerance_is_the_number_of_failures_that_a_quorum_always_survives(seed):
    rng = random.Random(seed)
    size = rng.choice([3, 4, 5, 7])
    names = [f"raftkv-{number}" for number in range(1, size + 1)]
    dead = rng.sample(names[1:], rng.randrange(3))
    cuts = [pair for pair in combinations(names, 2) if rng.random() < 0.25]
    status = halt(observed(control_planes=size), "killed", *dead)
    found = judge(inject(status, *(Fault(a, (b,), loss=1) for a, b in cuts)))

    def survives(failed):
        alive = [name for name in names if name not in (*dead, *failed)]
        votes = [sum(tuple(sorted((a, b))) not in cuts for b in alive) for a in alive]
        return 2 * max(votes, default=0) > size

    assert (found.health == "unavailable") == (not survives(()))
    if survives(()):
        assert all(map(survives, combinations(names, found.members_may_fail)))
        assert not all(map(survives, combinations(names, found.members_may_fail + 1)))


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"leader": 0}, "not in contact"),
        ({"raft_applied": 5}, "far behind"),
        ({"id": 12}, "not a voting member"),
    ],
)
def test_a_running_member_that_does_not_follow_does_not_count(change, words):
    status = observed()
    status["components"]["raftkv-2"]["status"] |= change
    found = judge(status)
    assert (found.health, found.members_may_fail) == ("degraded", 0)
    assert words in found.reasons[0]


def test_a_store_without_a_leader_or_above_its_quota_is_unavailable():
    assert "not elected" in judge(halt(observed(), "killed", "raftkv-1")).reasons[0]
    status = observed()
    status["components"]["raftkv-1"]["status"]["db_size"] = 101
    assert judge(status).health == "unavailable"
    status["components"]["raftkv-1"]["status"] |= {"db_size": 99, "no_space": True}
    assert "has reached its quota" in judge(status).reasons[0]


def test_members_without_their_data_are_named_with_the_command_that_helps():
    status = observed(name="shop")
    status["components"]["raftkv-2"]["has_data"] = False
    found = judge(status)
    assert (found.health, found.members_to_repair) == ("degraded", ["raftkv-2"])
    assert found.reasons == [
        "raftkv-2 has lost its directory; replace it with `k8slite repair --name shop`"
    ]
    found = judge(halt(status, "crashed", "raftkv-3", words="WalDamaged: at 17"))
    assert (found.health, found.members_to_repair) == ("unavailable", ["raftkv-2", "raftkv-3"])
    assert "--force-new-quorum" in found.reasons[1]
    status["components"]["raftkv-1"]["status"]["data_lost"] = "its peers know another log"
    assert "k8slite restore" in judge(status).reasons[1]


def test_a_repaired_member_is_not_judged_by_its_last_words():
    status = observed()
    status["components"]["raftkv-2"]["last_words"] = "DataLost: the log is missing"
    assert judge(status).health == "healthy"


def test_api_servers_are_judged_by_their_probes():
    status = observed(store="etcd", etcd_servers="http://127.0.0.1:2379", control_planes=2)
    status["components"]["apiserver-1"]["probe"] = {}
    assert judge(status).reasons == ["apiserver-1 is not serving: no answer from the store"]
    status["components"]["apiserver-2"]["probe"] = {"reads": False}
    assert judge(status).reasons == [
        "no API server gets an answer from etcd at http://127.0.0.1:2379"
    ]
    found = judge(halt(status, "paused", "apiserver-1", "apiserver-2"))
    assert (found.health, found.reasons[0]) == ("unavailable", "no API server is running")
    status["components"]["apiserver-1"].update(state="running", status={})
    assert judge(status).reasons[0] == "no API server answers"


def test_missing_leaders_and_bad_nodes_degrade_the_cluster():
    status = observed()
    status["components"]["scheduler-1"]["status"]["leading"] = False
    status["components"]["apiserver-1"]["probe"]["nodes"] = {"NotReady": ["node-1", "node-2"]}
    found = judge(status)
    assert found.health == "degraded"
    assert found.reasons == [
        "no scheduler leads, so new pods get no node",
        "node-1 and node-2 are NotReady",
    ]


def test_a_fault_counts_before_anything_has_noticed_it():
    found = judge(inject(observed(), Fault("node-1", loss=1)))
    assert found.reasons == ["chaos: node-1 is cut off from all others"]


def test_a_deleted_machine_is_one_reason():
    status = halt(observed(), "killed", "kubelet-2", "proxy-2") | {"deleted_machines": ["node-2"]}
    status["components"]["apiserver-1"]["probe"]["nodes"] = {"not registered": ["node-2"]}
    (reason,) = judge(status).reasons
    assert "k8slite cloud restore node-2" in reason


def test_what_keeps_pods_from_a_node():
    def node(*taints, **conditions):
        listing = [{"type": name, "status": value} for name, value in conditions.items()]
        return {"spec": {"taints": [{"key": k} for k in taints]}, "status": {"conditions": listing}}

    assert node_problem({}) == node_problem(node(Ready="Unknown")) == "NotReady"
    assert node_problem(node(Ready="True", DiskPressure="True")) == "reporting DiskPressure"
    assert "tainted" in node_problem(node("node.kubernetes.io/not-ready", Ready="True"))
    assert not node_problem(node("node.kubernetes.io/unschedulable", "gpu", Ready="True"))


def test_long_lists_of_names_are_cut():
    assert listed([f"n{number}" for number in range(500)]) == "n0, n1, n2, n3, n4 and 495 more"


@pytest.mark.parametrize(("alarm", "advice"), [("NOSPACE", "disarm"), ("CORRUPT", "alarm list")])
def test_an_alarm_of_an_external_etcd_makes_the_cluster_unavailable(alarm, advice):
    status = observed(store="etcd", etcd_servers="http://127.0.0.1:2379", control_planes=2)
    status["components"]["apiserver-2"]["probe"]["alarms"] = [alarm]
    found = judge(status)
    assert found.health == "unavailable"
    assert alarm in found.reasons[0]
    assert advice in found.reasons[0]
