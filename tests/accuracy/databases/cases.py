"""Real database servers, each in a safe and an unsafe configuration."""

from pathlib import Path
from typing import NamedTuple

import yaml

from k8slite.lab import scenario
from tests.accuracy.databases.mongodb import replica_set

SHIPPED = Path(scenario.__file__).with_name("shipped")
EXAMPLE = Path(__file__).parents[3] / "examples" / "database"


class Case(NamedTuple):
    engine: str
    test: str
    is_safe: bool
    cause: str = ""
    """The cause that the verdict on an unsafe configuration must name."""
    flags: tuple[str, ...] = ()

    @property
    def name(self):
        return f"{self.engine}-{self.test}-{'safe' if self.is_safe else 'unsafe'}"


def pair(engine, test, cause, *flags):
    return [Case(engine, test, False, cause, flags), Case(engine, test, True, "", flags)]


MAJORITY = ("--max-loss", "0")
ALONE = (*MAJORITY, "--client-env", "CLIENT_WRITE_CONCERN=1")
CASES = [
    *pair("redis", "crash", "noPersistence"),
    *pair("redis", "partition", "unfencedPrimary"),
    *pair("redis", "disk-loss", "emptyPrimary"),
    *pair("postgresql", "partition", "asynchronousReplication", "--max-loss", "0"),
    *pair("mysql", "replace", "ephemeralData"),
    Case("etcd", "disk-loss", False, "memberNotReplaced"),
    Case("etcd", "partition", True),
    Case("mongodb", "partition", False, "asynchronousReplication", ALONE),
    Case("mongodb", "partition", True, "", MAJORITY),
]
SCENARIOS = {
    "redis": "redis-sentinel",
    "postgresql": "postgresql-patroni",
    "mysql": "mariadb-isolation",
    "etcd": "etcd-reads",
}
MANIFESTS = {"postgresql": "patroni", "mysql": "mariadb", "etcd": "etcd"}


def image_command(engine):
    """The command with which the engine's shipped scenario builds its image."""
    if engine == "mongodb":
        return 'k8slite image build-rootfs mongodb:local --program mongod --name "$K8SLITE_CLUSTER"'
    document = yaml.safe_load((SHIPPED / f"{SCENARIOS[engine]}.yaml").read_text())
    return document["spec"]["setup"][0]["run"]


def manifests_of(case, directory):
    """Return the path of the case's manifests, after writing them to `directory` if necessary."""
    if case.engine == "redis":
        return EXAMPLE / ("fixed" if case.is_safe else "naive")
    path = directory / "database.yaml"
    if case.engine == "mongodb":
        path.write_text(yaml.safe_dump_all(replica_set()))
        return path
    text = (SHIPPED / "manifests" / f"{MANIFESTS[case.engine]}.yaml").read_text()
    text = text.replace("$(params.replication.synchronous)", str(case.is_safe).lower())
    objects = list(yaml.safe_load_all(text.replace("$(params.snapshots)", "on")))
    if case.cause == "ephemeralData":
        spec = objects[-1]["spec"]
        del spec["volumeClaimTemplates"]
        spec["template"]["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
    path.write_text(yaml.safe_dump_all(objects))
    return path
