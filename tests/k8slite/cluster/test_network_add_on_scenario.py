"""The scenario network-add-on passes a correct add-on, and fails broken ones for their bugs."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys

import pytest

from tests.k8slite.cluster.test_network_add_ons import EXAMPLE

pytestmark = [
    pytest.mark.root,
    pytest.mark.machine,
    pytest.mark.long,
    pytest.mark.tool("runc"),
    pytest.mark.tool("kubectl"),
]


def run_scenario(tmp_path, *arguments):
    return subprocess.run(
        [sys.executable, "-m", "k8slite.cli.main", "chaos", "run", *arguments, "-o", "json"],
        env={**os.environ, "K8SLITE_HOME": str(tmp_path / "home")},
        capture_output=True,
        text=True,
        timeout=900,
    )


@pytest.mark.campaign
@pytest.mark.parametrize(
    ("bug", "failing"),
    [
        ("none", set()),
        ("flush", {"errors"}),
        ("once", {"serving", "recovery", "appReady", "errors"}),
    ],
)
def test_the_verdict_names_the_phase_in_which_the_add_on_fails(tmp_path, bug, failing):
    manifest = tmp_path / "add-on.yaml"
    manifest.write_text(EXAMPLE.read_text().replace("value: none", f"value: {bug}"))
    install = f"install=kubectl apply -f {shlex.quote(str(manifest))}"
    # An outage is excused if the machine was starved for as long, so it must outlast a busy moment.
    times = ["--set", "agentsDown=20s", "--set", "apiDown=5s"]
    done = run_scenario(tmp_path, "network-add-on", "--set", install, *times)
    assert done.returncode == bool(failing), done.stderr + done.stdout
    failed = [check for check in json.loads(done.stdout)["checks"] if check["result"] == "fail"]
    assert {check["name"].partition("/")[0] for check in failed} == failing
    for check in failed:
        if check["name"].startswith("errors"):
            faults = check["violation"]["faults"]
            blames_agents = any(fault.startswith("restart pods") for fault in faults)
            assert blames_agents == (bug == "flush"), faults


@pytest.mark.tool("mkfs.ext4")
def test_a_scenario_installs_an_add_on_and_prepares_its_nodes_disks_for_a_power_loss(tmp_path):
    spec = {
        "cluster": {"controlPlanes": 1, "nodes": 1, "disableDefaultCNI": True, "fast": True},
        "setup": [str(EXAMPLE)],
        "steps": [{"wait": "1s"}, {"power-loss": {"target": "node-1", "for": "1s"}}],
    }
    path = tmp_path / "scenario.json"
    path.write_text(json.dumps({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec}))
    done = run_scenario(tmp_path, str(path))
    assert done.returncode == 0, done.stderr
    assert "node disks powered off: 1" in done.stderr + done.stdout
