"""Runs commands as a script would, and finds their exit codes and the fields of their JSON."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from k8slite.cli.common import DEFAULT_NAME
from tests.k8slite.cluster.real import Cluster
from tests.ports import free_port
from tests.raftkv.cli.support import Member, running
from tests.release import routes
from tests.release.names import ROOT
from tests.release.record import Fact

PROBES = """
k8slite
k8slite up --nodes many
k8slite status --name missing
k8slite version -o json
k8slite image prune --dry-run -o json
k8slite chaos scenarios -o json
k8slite chaos run missing.yaml
k8slite chaos run pause.yaml --simulate --report out -o json
k8slite chaos run pause.yaml --simulate --set limit=1s -o json
k8slite chaos run pause.yaml --simulate --vary limit=1s,30s -o json
k8slite chaos report out/journal.jsonl -o json
k8slite chaos check lost.jsonl --workload set -o json
k8slite up --detach --control-planes 1 --nodes 1 --runtime fake
k8slite wait -o json
k8slite status -o json
k8slite list -o json
k8slite describe -o json
k8slite scale --nodes 2 -o json
k8slite cloud list -o json
k8slite logs --export logs -o json
k8slite backup backup.tar -o json
k8slite chaos pause scheduler-1 -o json
k8slite chaos list -o json
k8slite chaos heal -o json
k8slite stop
k8slite status
k8slite down
raftkv
raftkv plan --sites london,frankfurt,washington --sizes 3 -o json
raftkv put a 1 -o json
raftkv get a -o json
raftkv get missing
raftkv txn --then 'get a' -o json
raftkv lease grant 600 -o json
raftkv lease list -o json
raftkv status -o json
raftkv member list -o json
raftkv hash -o json
raftkv snapshot save store.db -o json
raftkv snapshot status store.db -o json
raftkv del a -o json
raftkv compact 2 -o json
""".strip().splitlines()
"""They run in this order, in one directory and with one member of the store."""

# With seed 0, this pause makes a client log a line, which the fields of `violation.logs` need.
SCENARIO = """
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: pause}
spec:
  parameters: {limit: {default: 30s}}
  cluster: {controlPlanes: 1, nodes: 0}
  steps: [{pause: {target: raft-leader, for: 2800ms}}]
  expect: [{writeGap: {max: "$(params.limit)"}}]
"""
HISTORY = """\
{"process": 0, "type": "invoke", "f": "add", "value": 1}
{"process": 0, "type": "ok", "f": "add", "value": 1}
{"process": 0, "type": "invoke", "f": "read", "value": null}
{"process": 0, "type": "ok", "f": "read", "value": []}
"""
MODULES = {"k8slite": "k8slite.cli.main", "raftkv": "raftkv.cli"}


def offered() -> Iterator[Fact]:
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "pause.yaml").write_text(SCENARIO)
        (directory / "lost.jsonl").write_text(HISTORY)
        etcd = f"127.0.0.1:{free_port()}"
        member = Member(directory / "member", "--etcd-listen", etcd)
        environment = os.environ | {
            "PYTHONPATH": str(ROOT),
            "K8SLITE_HOME": f"{name}/home",
            "K8SLITE_CACHE": f"{name}/cache",
            "RAFTKV_ENDPOINTS": member.client,
        }

        def run(line: str) -> subprocess.CompletedProcess[bytes]:
            program, *words = shlex.split(line)
            command = [sys.executable, "-m", MODULES[program], *words]
            return subprocess.run(
                command, cwd=directory, env=environment, stdout=subprocess.PIPE, timeout=300
            )

        with running(member):
            try:
                for line in PROBES:
                    ran = run(line)
                    yield Fact(f"$ {line}")
                    yield Fact(f"$ {line}", "(exit)", f"code {ran.returncode}")
                    if line.endswith("-o json") and ran.stdout:
                        printed = json.loads(ran.stdout.replace(member.client.encode(), b"MEMBER"))
                        yield from (Fact(f"$ {line}", f) for f in fields_of(printed))
                    if line.startswith("k8slite wait"):
                        yield from routes.offered(Cluster(directory / "home", DEFAULT_NAME), etcd)
            finally:
                run("k8slite down")


def fields_of(value: object, path: str = "") -> Iterator[str]:
    """The paths of all fields, as jq writes them: `.checks[].name`."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield (below := f"{path}.{key}".replace(" ", "_"))
            yield from fields_of(inner, below)
    elif isinstance(value, list):
        for inner in value:
            yield from fields_of(inner, f"{path}[]")
