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
    pytest.mark.campaign,
    pytest.mark.tool("runc"),
    pytest.mark.tool("kubectl"),
]


@pytest.mark.parametrize(
    ("bug", "failing"),
    [("none", set()), ("flush", {"errors"}), ("once", {"serving", "recovery", "appReady"})],
)
def test_the_verdict_names_the_phase_in_which_the_add_on_fails(tmp_path, bug, failing):
    manifest = tmp_path / "add-on.yaml"
    manifest.write_text(EXAMPLE.read_text().replace("value: none", f"value: {bug}"))
    install = f"install=kubectl apply -f {shlex.quote(str(manifest))}"
    command = ["chaos", "run", "network-add-on", "--set", install, "--set", "apiDown=5s"]
    done = subprocess.run(
        [sys.executable, "-m", "k8slite.cli.main", *command, "-o", "json"],
        env={**os.environ, "K8SLITE_HOME": str(tmp_path / "home")},
        capture_output=True,
        text=True,
        timeout=900,
    )
    assert done.returncode == bool(failing), done.stderr
    checks = json.loads(done.stdout)["checks"]
    failed = {check["name"].partition("/")[0] for check in checks if check["result"] == "fail"}
    assert failed == failing
