"""Applies each setting that a fix can name to the real server.

The suite must fail on the flawed settings, and advise exactly the expected ones. With those, the
same test must pass twice: on servers that start with them on empty disks, and on servers that
get them while they run. As a program, this module is the `--setup` of that last run.
"""

import json
import shlex
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import yaml

from k8slite.lab.engines.interface import EMPTY
from k8slite.lab.engines.redis import DOWN_AFTER
from tests.accuracy.databases import deployments, truth
from tests.accuracy.databases.repairs import run

ROOT = Path(__file__).parents[3]
NO_LOSS = ("--max-loss", "0")


class Cure(NamedTuple):
    engine: str
    cause: str
    test: str
    members: int
    flawed: dict
    advised: dict
    flags: tuple = ()
    variables: dict = EMPTY
    """Further variables of the deployment's script."""
    along: dict = EMPTY
    """The settings that are added to the advice under an operator."""
    has_values: bool = True
    """Whether the fix gives the values in `advised`. For a timeout, it names only the setting."""

    @property
    def name(self):
        return f"cure-{self.engine}-{self.cause}"

    def write(self, path, settings):
        wanted = self.flawed | settings
        objects = deployments.manifests(self.engine, self.members, wanted, self.variables)
        path.write_text(yaml.safe_dump_all(objects))

    def is_advised_by(self, diagnosis):
        if diagnosis["cause"] != self.cause:
            return False
        if self.has_values:
            return self.advised == {c["field"]: c["new"] for c in diagnosis["changes"]}
        return all(f"`{name}`" in diagnosis["fix"] for name in self.advised)


APPEND = {"appendonly": "yes", "appendfsync": "always"}
CURES = [
    Cure(
        *("mysql", "unsyncedWrites", "node", 2),
        flawed={"innodb_flush_log_at_trx_commit": "2", "sync_binlog": "0"},
        advised={"innodb_flush_log_at_trx_commit": "1", "sync_binlog": "1"},
    ),
    Cure(
        *("mysql", "asynchronousReplication", "node", 2),
        flawed={},
        advised={"rpl_semi_sync_master_enabled": "ON", "rpl_semi_sync_slave_enabled": "ON"},
        flags=NO_LOSS,
        variables={"LAGS": "yes"},
    ),
    Cure(
        *("postgresql", "asynchronousReplication", "node", 2),
        flawed={"synchronous_commit": "off"},
        advised={"synchronous_commit": "on", "synchronous_standby_names": "'*'"},
        flags=NO_LOSS,
    ),
    Cure(
        *("postgresql", "unsyncedWrites", "node", 1),
        flawed={"fsync": "off"},
        advised={"fsync": "on"},
        flags=NO_LOSS,
    ),
    Cure(
        *("redis", "noPersistence", "crash", 3),
        flawed={"appendonly": "no", DOWN_AFTER: "20000"},
        advised=APPEND,
    ),
    Cure(
        *("redis", "unfencedPrimary", "partition", 3),
        flawed={**APPEND, DOWN_AFTER: "3000"},
        advised={"min-replicas-to-write": "1", "min-replicas-max-lag": "5"},
        along={"repl-ping-replica-period": "1", "repl-timeout": "5"},
    ),
    Cure(
        *("redis", "slowFailover", "node", 3),
        flawed={**APPEND, DOWN_AFTER: "22000"},
        advised={DOWN_AFTER: "3000"},
        flags=("--max-outage", "18s"),
        has_values=False,
    ),
    Cure(
        *("redis", "unsyncedWrites", "node", 1),
        flawed={"appendonly": "yes", "appendfsync": "no", "no-appendfsync-on-rewrite": "yes"},
        advised={"appendfsync": "always", "no-appendfsync-on-rewrite": "no"},
        flags=NO_LOSS,
    ),
    Cure(
        *("mongodb", "unsyncedWrites", "node", 1),
        flawed={"writeConcernMajorityJournalDefault": "false"},
        advised={"writeConcernMajorityJournalDefault": "true"},
        flags=NO_LOSS,
    ),
]


def is_cured(cure, directory):
    """Whether the suite advises the cure's settings, shows them, and passes with them."""
    build = ["k8slite", "image", "build-rootfs", "db:local", "--archive", "db.tar"]
    build += deployments.image_flags(cure.engine)
    run(shlex.join(build), directory, "image.log").check_returncode()
    fixed = {**cure.advised, **cure.along}
    cure.write(directory / "flawed.yaml", {})
    cure.write(directory / "fixed.yaml", fixed)

    def suite(name, *flags):
        words = ["k8slite", "chaos", "database", "--load-image", "db.tar", "--only", cure.test]
        words += ["--failover", "required", "--failover-timeout", "30s", "--jobs", "1"]
        words += [*cure.flags, *flags, "--report", name, "-o", "json"]
        output = run(shlex.join(words), directory, f"{name}.log").stdout
        results = json.loads(output)
        (test,) = results["tests"]
        print(f"{cure.name}, {name}: {test['result']}: {test['reason']}", flush=True)
        return test, results["facts"].get("Settings", "").split(", ")

    def passes(name, *flags):
        test, shown = suite(name, "-f", "fixed.yaml", *flags)
        expected = {f"{setting}={value}".replace("'", "") for setting, value in fixed.items()}
        return test["result"] == "pass" and expected <= set(shown)

    diagnoses = suite("flawed", "-f", "flawed.yaml")[0]["diagnoses"]
    if not any(map(cure.is_advised_by, diagnoses)):
        print(f"    wrong advice: {[d['fix'] for d in diagnoses]}", flush=True)
        return False
    setup = ["env", f"PYTHONPATH={ROOT}", sys.executable, "-m", __name__, json.dumps(fixed)]
    is_right = passes("empty-disk")
    return passes("running", "--setup", shlex.join([*setup, cure.name])) and is_right


def change_running_servers(settings, cure):
    subprocess.run(["kubectl", "apply", "-f", "flawed.yaml"], check=True)
    subprocess.run(["kubectl", "rollout", "status", "statefulset/db"], check=True)
    if DOWN_AFTER in settings:
        deployments.change_sentinels(settings)
        return
    for number in range(cure.members):
        with truth.forwarded(["kubectl"], f"db-{number}", cure.engine) as port:
            deployments.CHANGES[cure.engine](port, settings)


if __name__ == "__main__":
    change_running_servers(json.loads(sys.argv[1]), {c.name: c for c in CURES}[sys.argv[2]])
