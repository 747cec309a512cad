"""The Go and Java operators pass the chaos tests, with the commands that their READMEs give."""

import json
import os
import shutil
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from k8slite.cli.chaos_leader import TESTS
from tests.workers import ISOLATE, can_isolate

EXAMPLES = Path(__file__).parents[2] / "examples"

# Go and Maven download the dependencies at the first build, and so need the host's network.
pytestmark = [pytest.mark.campaign, pytest.mark.slow, pytest.mark.host_network]


def commands_of(directory):
    lines = (directory / "README.md").read_text().splitlines()
    return [line.strip() for line in lines if line.startswith("    ")]


@pytest.fixture(
    scope="module",
    params=[
        pytest.param("controller-runtime", marks=pytest.mark.tool("go")),
        pytest.param("java-operator-sdk", marks=pytest.mark.tool("mvn")),
    ],
)
def built(request, tmp_path_factory):
    """A copy of an example, with its program and its image."""
    directory = tmp_path_factory.mktemp("example") / request.param
    shutil.copytree(
        EXAMPLES / request.param, directory, ignore=shutil.ignore_patterns("build", "target")
    )
    for command in commands_of(directory):
        if not command.startswith("k8slite chaos"):
            subprocess.run(["sh", "-c", command], cwd=directory, check=True)
    return directory


def run_chaos(directory, tool, home):
    """Run the README's command for a tool, and return its exit code and its JSON output."""
    (command,) = [line for line in commands_of(directory) if f"k8slite chaos {tool} " in line]
    isolation = [ISOLATE] if can_isolate() else []
    ran = subprocess.run(
        [*isolation, "sh", "-c", f"exec {command} -o json"],
        cwd=directory,
        env={**os.environ, "K8SLITE_HOME": str(home)},
        stdout=subprocess.PIPE,
    )
    return ran.returncode, json.loads(ran.stdout)


@pytest.mark.root
@pytest.mark.tool("runc")
def test_the_operator_passes_the_leader_tests(built, tmp_path):
    code, result = run_chaos(built, "leader", tmp_path / "home")
    for test in result["tests"]:
        print(test["name"], test["result"], test["reason"])
    # The exit code would also be 0 if tests were skipped.
    passed = {test["name"] for test in result["tests"] if test["result"] == "pass"}
    assert passed == set(TESTS)
    assert code == 0


def test_the_operator_survives_api_faults(built, tmp_path):
    code, result = run_chaos(built, "operator", tmp_path / "home")
    print(Counter((plan["perturbation"], plan["result"]) for plan in result["plans"]))
    assert code == 0, result
    assert any(plan["result"] == "pass" for plan in result["plans"])
