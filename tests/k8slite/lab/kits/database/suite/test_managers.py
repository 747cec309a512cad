"""What a custom resource asks for, and which ServiceAccounts belong to its operator."""

import pytest

from k8slite.lab.engines import ENGINES
from k8slite.lab.kits.database.suite.managers import Owner, accounts_managing, failover_agent
from k8slite.lab.targets.pods import PodInfo


@pytest.mark.parametrize(
    ("spec", "members", "sentinels"),
    [
        ({"instances": 3}, 3, 0),
        ({"size": "1Gi"}, 0, 0),
        ({"instances": [{"replicas": 2}, {"replicas": 1}]}, 3, 0),
        ({"clusterSize": 2, "sentinel": {"size": 3}}, 2, 3),
        ({"redis": {"replicas": 2}, "sentinel": {"enabled": False, "replicas": 3}}, 2, 0),
        ({"mysql": {"size": 3}, "haproxy": {"size": 5}}, 3, 0),
    ],
)
def test_a_custom_resource_may_say_how_many_pods_to_wait_for(spec, members, sentinels):
    owner = Owner({"spec": spec})
    assert (owner.members, owner.monitors) == (members, sentinels)


def allowed(account, group, verb):
    metadata = {"name": account}
    role = {"kind": "ClusterRole", "metadata": metadata}
    subject = {"kind": "ServiceAccount", "namespace": "ops", "name": account}
    return [
        {**role, "rules": [{"apiGroups": [group], "verbs": [verb]}]},
        {"metadata": metadata, "roleRef": {**role, **metadata}, "subjects": [subject]},
    ]


def test_the_operator_may_change_the_resource_and_an_administrator_is_the_last_resort():
    others = [*allowed("admin", "*", "*"), *allowed("viewer", "example.com", "watch")]
    operator = allowed("operator", "example.com", "patch")
    assert accounts_managing("example.com", [*others, *operator]) == {("ops", "operator")}
    assert accounts_managing("example.com", others) == {("ops", "admin")}


@pytest.mark.parametrize(
    ("engine", "container", "agent"),
    [
        ("postgresql", {"env": [{"name": "SPILO_CONFIGURATION", "value": "{}"}]}, "Patroni"),
        ("postgresql", {"command": ["/usr/bin/patroni", "/etc/db.yaml"]}, "Patroni"),
        ("postgresql", {"env": [{"name": "PGUSER", "value": "spilo"}]}, ""),
        ("redis", {"env": [{"name": "SPILO_CONFIGURATION", "value": "{}"}]}, ""),
    ],
)
def test_patroni_is_recognized_by_its_command_or_by_spilos_variables(engine, container, agent):
    pod = PodInfo("default", "db-0", obj={"spec": {"containers": [{"name": "log"}, container]}})
    assert failover_agent(pod, ENGINES[engine]) == agent
