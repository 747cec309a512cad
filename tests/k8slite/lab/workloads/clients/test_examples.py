"""The shipped scenarios of real applications get their verdicts, for the right reasons."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from k8slite.lab.scenario.files import read_scenario
from raftkv.base.python import module_command
from tests.k8slite.lab.workloads.clients.servers import postgresql_programs

MARIADB = Path(__file__).parents[5] / "examples/points/mariadb.yaml"
CUT_OFF = (
    r"lost [\d,]+ of [\d,]+ acknowledged writes[^;]*; \w+-\d acknowledged .*while it was cut off"
)


def real(*tools, long=True):
    def mark(test):
        marks = [pytest.mark.slow, pytest.mark.machine, pytest.mark.root]
        for each in (*marks, *map(pytest.mark.tool, ("runc", *tools)), *[pytest.mark.long] * long):
            test = each(test)
        return test

    return mark


def verdict_of(*words):
    command = module_command("k8slite.cli.main", "chaos", "run", "-o", "json", *words)
    ran = subprocess.run(command, capture_output=True, text=True, timeout=900)
    assert ran.stdout, ran.stderr
    return json.loads(ran.stdout)


def failure_in(verdict, check):
    """The text of the only check that has failed."""
    failed = {each["name"]: each["text"] for each in verdict["checks"] if each["result"] == "fail"}
    assert list(failed) == [check], verdict["reason"]
    return failed[check]


def failure_that_is_cured(scenario, cure, check):
    unsafe = verdict_of(scenario)
    safe = verdict_of(scenario, "--set", cure)
    assert safe["result"] == "pass", safe["reason"]
    assert [each["result"] for each in safe["checks"] if each["name"] == check] == ["pass"]
    return failure_in(unsafe, check)


@pytest.mark.long
@pytest.mark.campaign
@real("etcd", long=False)
def test_only_serializable_reads_of_etcd_are_stale():
    failure = failure_that_is_cured("etcd-reads", "reads=linearizable", "register")
    assert "not linearizable" in failure


@real("redis-server")
@pytest.mark.campaign
def test_sentinel_loses_what_an_isolated_primary_took():
    assert re.search(CUT_OFF, failure_in(verdict_of("redis-sentinel"), "set"))


@real("redis-server", "mkfs.ext4")
@pytest.mark.campaign
def test_redis_survives_a_power_loss_only_if_it_syncs_each_write():
    failure = failure_that_is_cured("redis-power-loss", "sync=always", "set")
    assert re.search(r"redis lost [\d,]+ of .* before .*power.loss", failure)


@real("patroni")
@pytest.mark.campaign
def test_patroni_keeps_all_commits_only_in_strict_synchronous_mode():
    postgresql_programs()
    failure = failure_that_is_cured("postgresql-patroni", "replication=sync", "set")
    assert re.search(CUT_OFF, failure)


@real("pg_config")
@pytest.mark.campaign
def test_repeatable_read_of_postgresql_is_snapshot_isolation_and_no_more():
    postgresql_programs()
    cure = "isolation=snapshot-isolation"
    assert "write skew" in failure_that_is_cured("postgresql-isolation", cure, "append")


@real("mariadbd")
@pytest.mark.campaign
def test_mariadb_loses_updates_unless_it_checks_its_snapshots():
    assert "lost update" in failure_that_is_cured("mariadb-isolation", "snapshots=on", "append")


@real("mariadbd")
@pytest.mark.campaign
def test_the_shipped_mariadb_survives_a_crash_right_after_its_first_start(tmp_path):
    spec = {"extends": str(MARIADB), "steps": [{"wait": "1s"}, {"kill": {"target": "app:mariadb"}}]}
    scenario = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "metadata": {"name": "crash"}}
    (tmp_path / "crash.yaml").write_text(json.dumps(scenario | {"spec": spec}))
    verdict = verdict_of(str(tmp_path / "crash.yaml"))
    assert verdict["result"] == "pass", verdict["reason"]


@pytest.mark.parametrize(
    "name",
    [
        "redis-sentinel", "redis-power-loss", "postgresql-patroni", "postgresql-isolation",
        "mariadb-isolation", "etcd-reads",
    ],
)  # fmt: skip
def test_a_missing_program_is_named_with_its_package(name, tmp_path):
    command = ["/bin/sh", "-c", read_scenario(name).setup[0].command]
    ran = subprocess.run(command, env={"PATH": str(tmp_path)}, capture_output=True, text=True)
    assert ran.returncode == 1
    assert re.fullmatch(r"install \w+: apt-get install [-\w]+\n", ran.stdout)
