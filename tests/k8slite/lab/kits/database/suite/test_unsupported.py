"""An engine without a built-in client is named before any cluster starts."""

import pytest
import yaml

from k8slite.cli.command import main
from k8slite.grammar.fields import Invalid
from k8slite.lab.kits.database.suite.discovery import refuse_unsupported


def pod(image, name="main", **fields):
    spec = {"containers": [{"name": name, "image": image, **fields}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


PULSAR = pod("apachepulsar/pulsar:4.0.0")
SCYLLA = {"apiVersion": "scylla.scylladb.com/v1", "kind": "ScyllaCluster"}


@pytest.mark.parametrize(
    ("objects", "title"),
    [
        ([pod("zookeeper:3.9"), PULSAR], "Pulsar"),
        ([pod("operator:1"), SCYLLA], "ScyllaDB"),
        ([pod("db:1", "cassandra")], "Cassandra"),
    ],
)
def test_an_engine_without_a_client_is_named(objects, title):
    with pytest.raises(Invalid, match=f"^{title} is not supported.*k8slite chaos client"):
        refuse_unsupported(objects)


@pytest.mark.parametrize(
    "other",
    [
        pod("bitnami/valkey"),
        pod("db:1", command=["mongod"]),
        pod("db:1", ports=[{"containerPort": 5432}]),
        {"apiVersion": "example.com/v1", "kind": "Database"},
    ],
)
def test_manifests_that_may_also_run_a_supported_engine_are_accepted(other):
    assert refuse_unsupported([PULSAR, other]) is None


@pytest.mark.slow
@pytest.mark.parametrize("flags", [[], ["--dry-run"], ["--engine", "pulsar"]])
def test_the_command_names_pulsar_without_starting_a_cluster(tmp_path, capsys, flags):
    (tmp_path / "pulsar.yaml").write_text(yaml.safe_dump(PULSAR))
    try:
        code = main(["chaos", "database", "-f", str(tmp_path / "pulsar.yaml"), *flags])
    except SystemExit as stopped:
        code = stopped.code
    assert code == 2
    assert "Pulsar is not supported" in capsys.readouterr().err
