"""The examples for GitHub Actions pass actionlint, and their shell steps run."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
from pathlib import Path
from xml.etree import ElementTree

import pytest
import yaml

from k8slite.lab.tools.search.results import LOGS, VOLUMES

ROOT = Path(__file__).parents[1]
WORKFLOW = ROOT / "examples/github-actions/chaos.yaml"
WORKFLOWS = [path for path in ROOT.glob("examples/**/*.yaml") if "runs-on:" in path.read_text()]
# Stand-ins for what would change this machine. Like the real sudo, this one drops the environment,
# but for what keeps the test's clusters apart from the user's.
STAND_INS = {
    "apt-get": 'echo "$@" >> "$HOME/apt.log"',
    "sudo": 'exec env -i HOME="$HOME" PATH="$HOME/tools:/usr/sbin:/usr/bin:/sbin:/bin" '
    'K8SLITE_OFFLINE=1 "$@"',
}
# It fails on any machine. The search leaves out its steps.
UNMET = """\
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: unmet}
spec:
  cluster: {controlPlanes: 1, nodes: 0}
  load: [store: {rate: 20}]
  steps: [wait: 1s, run: exit 1]
"""
# Its pod cannot start, so that the suite ends early, with a report.
UNSTARTABLE = """\
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {a: b}, ports: [port: 80]}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {a: b}}
spec: {containers: [{name: web, image: "absent:1", imagePullPolicy: Never}]}
"""


@pytest.mark.tool("actionlint")
@pytest.mark.tool("shellcheck")  # without which actionlint leaves out the shell steps
def test_the_workflows_pass_actionlint():
    assert WORKFLOW in WORKFLOWS
    ran = subprocess.run(["actionlint", *WORKFLOWS], capture_output=True, text=True, timeout=120)
    assert ran.returncode == 0, ran.stdout + ran.stderr


@pytest.mark.parametrize("path", WORKFLOWS, ids=lambda path: path.parent.name)
def test_pod_logs_and_volumes_are_not_uploaded(path):
    jobs = yaml.safe_load(path.read_text())["jobs"].values()
    uploads = [s for job in jobs for s in job["steps"] if "upload-artifact" in s.get("uses", "")]
    assert uploads
    for step in uploads:
        top, *excluded = step["with"]["path"].split()
        assert excluded == [f"!{top}/**/{name}/**" for name in (LOGS, VOLUMES)]


def runner_in(home: Path) -> dict[str, str]:
    """The environment of a runner. Its Python has the dependencies, so pip needs no index."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", home / "python"], check=True)
    (packages,) = home.glob("python/lib/*/site-packages")
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    (home / "tools").mkdir()
    for name, script in STAND_INS.items():
        (home / "tools" / name).write_text(f"#!/bin/sh\n{script}\n")
        (home / "tools" / name).chmod(0o755)
    return {
        "HOME": str(home),
        "PATH": f"{home}/tools:{home}/python/bin:{os.defpath}:/usr/sbin:/sbin",
        "GITHUB_RUN_NUMBER": "7",
        "GITHUB_STEP_SUMMARY": str(home / "summary"),
        "PIP_NO_INDEX": "1",
        "PIP_NO_DEPS": "1",
        "PIP_NO_BUILD_ISOLATION": "0",  # pip reads 0 as turning the isolation off
        "PIP_COMPILE": "0",
    }


@pytest.mark.long
@pytest.mark.machine
def test_the_steps_install_k8slite_fail_with_the_scenario_and_leave_the_reports(tmp_path):
    workflow = yaml.safe_load(WORKFLOW.read_text())
    steps = {step.get("name"): step for step in workflow["jobs"]["chaos"]["steps"]}
    (checkout := tmp_path / "checkout").mkdir()
    (checkout / "my scenario.yaml").write_text(UNMET)
    own = {"K8SLITE_URL": ROOT.as_uri(), "SCENARIO": "my scenario.yaml", "SEARCH_FOR": "1s"}
    (checkout / "my web.yaml").write_text(UNSTARTABLE)
    own |= {"SERVICE": "web", "MANIFESTS": "my web.yaml"}
    assert own.keys() == workflow["env"].keys()
    env = runner_in(tmp_path) | own

    def run(script):
        command = ["timeout", "500", "bash", "-e", "-c", script]
        ran = subprocess.run(command, cwd=checkout, env=env, capture_output=True, text=True)
        print(script, ran.stdout, ran.stderr, sep="\n")
        return ran.returncode

    codes = {name: run(step["run"]) for name, step in steps.items() if "run" in step}
    assert codes.pop("Run the suite") == 3
    assert "## INCONCLUSIVE default/web" in (tmp_path / "summary").read_text()
    assert codes.pop("Run the scenario") == 1
    assert codes.pop("Search for a failure") == 3, "one second is too short for a trial"
    assert set(codes.values()) == {0}
    assert "install -y iptables" in (tmp_path / "apt.log").read_text()
    assert run(f"k8slite chaos run {workflow['env']['SCENARIO']} --dry-run") == 0

    kept, shown = steps["Keep the reports"], steps["Show the checks in the job's summary"]
    assert kept["if"] == "always()"
    pages = (checkout / kept["with"]["path"].split()[0]).glob("*/report.html")
    assert {page.parent.name for page in pages} == {"suite", "scenario", "search"}
    junit = {f.parent.name: ElementTree.parse(f) for f in checkout.glob(shown["with"]["paths"])}
    assert junit["scenario"].find(".//failure") is not None
    assert junit["search"].find(".//testcase") is not None
