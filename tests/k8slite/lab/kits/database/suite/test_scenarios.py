"""The faults of each database test, how long they last, and when a failover is required."""

import attrs
import pytest

from k8slite.lab.faults.kinds.network import Partition
from k8slite.lab.kits.database.losses import NO_LOSS, LossLimit
from k8slite.lab.kits.database.suite.discovery import Endpoint
from k8slite.lab.kits.database.suite.managers import Operator, Owner
from k8slite.lab.kits.database.suite.scenarios import QUESTIONS, Options, plan_tests
from k8slite.lab.scenario.steps import Heal, Inject, Maintenance, Resume, WaitUntil
from k8slite.lab.suites.shared.contract import scenario_of
from tests.k8slite.lab.kits.database.suite.test_discovery import (
    CLAIM,
    MEMBERS,
    PER_POD,
    RW,
    SENTINELS,
    database_of,
    endpoints_of,
    server,
)

STORED = [server(f"db-{n}", volumes=[CLAIM]) for n in range(3)]
SENTINEL = Endpoint(host="all", port=26379, group=SENTINELS[0].watches[0], monitors=SENTINELS)
OWNER = Owner({"apiVersion": "example.com/v1", "kind": "Store", "metadata": {"name": "db"}})


def operator_of(count, **spec):
    pods = [server(f"op-{n}").pod for n in range(count)]
    for pod in pods:
        pod.obj["metadata"]["ownerReferences"] = [{"kind": "ReplicaSet"}]
        pod.obj["spec"].update(spec)
    return Operator(workload="default/op", selection="default/app=op", pods=pods, lease="default/l")


def planned(kind, database, **options):
    (test,) = plan_tests(database, Options(**options), [kind], nodes=3, runtime="oci")
    return test


def steps_of(test, kind):
    return [step for step in scenario_of(test.name, test.spec).steps if isinstance(step, kind)]


@pytest.mark.parametrize(
    ("members", "fields", "skipped"),
    [
        (STORED, {"monitor_pods": "default/app=sentinel"}, []),
        (STORED, {"owner": OWNER, "operator": operator_of(1)}, []),
        (MEMBERS, {}, ["disk-loss", "operator"]),
        (STORED[:1], {}, ["partition", "power", "disk-loss", "freeze", "operator"]),
    ],
)
def test_each_test_is_a_valid_scenario_or_is_skipped(members, fields, skipped):
    endpoints = [SENTINEL, Endpoint(host="db-rw", port=6379)]
    database = database_of(members, endpoints=endpoints, monitoring=SENTINEL, **fields)
    tests = list(plan_tests(database, Options(), list(QUESTIONS), nodes=3, runtime="oci"))
    assert [test.name for test in tests if test.skipped] == skipped
    for test in (test for test in tests if not test.skipped):
        scenario = scenario_of(test.name, test.spec)
        assert len(scenario.apps) == 1 + bool(fields), "the failover manager's logs are kept"
        assert test.spec["load"][0]["database"]["endpoints"] == [{"host": "db-rw", "port": 6379}]


@pytest.mark.parametrize(
    ("fields", "flag", "manager"),
    [
        ({}, "auto", None),
        ({}, "required", "its failover manager"),
        ({"endpoints": endpoints_of([], PER_POD[1:2])}, "auto", None),
        ({"endpoints": endpoints_of([], [RW])}, "auto", "the program that points db-rw.default"),
        ({"monitoring": SENTINEL}, "auto", "Sentinel"),
        ({"monitoring": SENTINEL}, "optional", None),
        ({"owner": OWNER}, "auto", "the operator of Store db"),
    ],
)
def test_a_failover_is_required_if_one_is_configured(fields, flag, manager):
    for kind in ("node", "partition", "freeze", "crash"):
        load = planned(kind, database_of(MEMBERS, **fields), failover=flag).spec["load"][0][
            "database"
        ]
        if manager and kind != "crash":
            assert load["failover"].startswith(manager)
        else:
            assert "failover" not in load


@pytest.mark.parametrize("kind", ["node", "partition", "freeze", "operator"])
@pytest.mark.parametrize(("flag", "seconds"), [(None, 180), (20.0, 20)])
def test_the_primary_stays_away_until_the_endpoints_have_followed(kind, flag, seconds):
    test = planned(kind, database_of(MEMBERS, operator=operator_of(1)), failover_timeout=flag)
    steps = steps_of(test, Inject | WaitUntil | Heal)
    wait = steps_of(test, WaitUntil)[0]
    assert (wait.until.kind, wait.timeout) == ("followed", seconds)
    assert steps[steps.index(wait) - 1].fault.seconds == float("inf")
    assert steps[-1] == Heal()


@pytest.mark.parametrize(
    ("members", "sentinels", "target"),
    [
        (STORED, (), "leader-node:db"),
        ([*STORED, server("readers-0")], (), "leader:db"),
        (STORED, SENTINELS[:1], "leader:db"),
    ],
)
def test_a_partition_never_cuts_a_pod_off_from_its_kubelet(members, sentinels, target):
    database = database_of(members, monitoring=attrs.evolve(SENTINEL, monitors=sentinels))
    test = planned("partition", database)
    (step,) = steps_of(test, Inject)
    assert isinstance(step.fault, Partition)
    assert str(step.fault.target) == target
    assert bool(step.fault.peers) == bool(test.caveats) == (target == "leader:db")


@pytest.mark.parametrize(("reason", "fault"), [("", "power-loss"), ("it needs root", "kill")])
def test_a_dead_node_loses_unsynced_data_or_the_row_says_why_not(reason, fault):
    test = planned("node", database_of(STORED[:1]), why_no_power_loss=reason)
    assert [step.fault.kind for step in steps_of(test, Inject)] == [fault]
    assert [caveat.endswith(reason) for caveat in test.caveats] == [True] * bool(reason)
    assert test.spec.get("expect", []) == [{"survivesPowerLoss": "data"}] * bool(reason)


@pytest.mark.parametrize(
    ("kind", "members", "sync", "limit", "is_judged"),
    [
        ("node", 1, "everysec", NO_LOSS, True),
        ("power", 3, "everysec", NO_LOSS, True),
        ("node", 3, "everysec", NO_LOSS, False),
        ("power", 3, "always", NO_LOSS, False),
        ("power", 3, "everysec", LossLimit(), False),
    ],
)
def test_a_lucky_background_sync_cannot_pass_a_limit_of_zero(kind, members, sync, limit, is_judged):
    settings = {"appendonly": "yes", "appendfsync": sync}
    database = database_of([server(f"db-{n}", settings=settings) for n in range(members)])
    test = planned(kind, database, why_no_power_loss="", max_loss=limit)
    assert ({"survivesPowerLoss": "data"} in test.spec.get("expect", [])) == is_judged


@pytest.mark.parametrize("key", ["kubernetes.io/hostname", "disk"])
def test_a_host_path_counts_as_persistent_only_if_the_pod_names_its_node(key):
    member = server("db-0")
    member.pod.obj["spec"]["nodeSelector"] = {key: "a"}
    expect = planned("outage", database_of([member])).spec.get("expect", [])
    assert expect == [{"survivesRescheduling": "data"}] * (key == "disk")


@pytest.mark.parametrize(("engine", "seconds"), [("redis", 60), ("rabbitmq", 180)])
def test_an_erased_broker_gets_longer_to_rejoin(engine, seconds):
    members = [server(f"db-{n}", engine=engine, volumes=[CLAIM]) for n in range(3)]
    (wait,) = steps_of(planned("disk-loss", database_of(members)), WaitUntil)
    assert wait.timeout == seconds


def test_the_loss_of_only_a_followers_disk_is_no_pass():
    test = planned("disk-loss", database_of(STORED))
    assert test.spec["expect"][0]["untested"]["unless"] == steps_of(test, Inject)[-1].name


@pytest.mark.parametrize(
    ("count", "toleration", "target", "seconds"),
    [(1, 300, "pods:default/app=op:1", 350), (2, 10, "lease:default/l", 60)],
)
def test_the_active_operator_is_down_until_kubernetes_would_replace_it(
    count, toleration, target, seconds
):
    tolerations = [{"key": "node.kubernetes.io/unreachable", "tolerationSeconds": toleration}]
    database = database_of(MEMBERS, operator=operator_of(count, tolerations=tolerations))
    kill = steps_of(planned("operator", database), Inject)[0].fault
    assert (str(kill.target), kill.seconds) == (target, seconds)


@pytest.mark.parametrize("is_users", [False, True])
def test_a_drain_spares_the_other_pods_of_a_users_cluster(is_users):
    test = planned("drain", database_of(STORED), is_users_cluster=is_users)
    (drain,) = steps_of(test, Maintenance)
    assert drain.app_only == bool(test.caveats) == is_users


@pytest.mark.parametrize(("reason", "kind"), [("", "power-loss"), ("no root", "kill")])
def test_all_nodes_die_in_one_fault_and_that_of_the_primary_returns_last(reason, kind):
    test = planned("power", database_of(MEMBERS), why_no_power_loss=reason)
    death, deletion, *returns, healing = steps_of(test, Inject | Maintenance | Resume | Heal)
    assert death.fault.kind == kind
    assert {*map(str, death.fault.targets())} == {"host:node-0", "node-1", "node-2"}
    assert (deletion.task, deletion.background) == ("delete-pods", True)
    assert [str(step.target) for step in returns] == ["node-2", "host:node-0"]
    assert healing == Heal()
    assert ("expect" in test.spec) == bool(reason)
