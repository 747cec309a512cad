"""examples/plugin works as a file, as an installed package, and as classes."""

import json
import os
import runpy
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import yaml

from k8slite.experiments import judge, run_scenario

EXAMPLE = Path(__file__).parents[2] / "examples/plugin"
SMALL = {"controlPlanes": 1, "nodes": 1, "fast": True}

pytestmark = pytest.mark.slow


def document(**changes):
    found = yaml.safe_load((EXAMPLE / "scenario.yaml").read_text())
    found["spec"] |= {"cluster": SMALL, **changes}
    return found


def chaos(*words, cwd, **environment):
    command = [Path(sys.executable).with_name("k8slite"), "chaos", *words, "-o", "json"]
    ran = subprocess.run(
        command, cwd=cwd, env=os.environ | environment, capture_output=True, text=True
    )
    assert "Traceback" not in ran.stderr
    assert ran.stdout, ran.stderr
    return json.loads(ran.stdout)


def results(verdict):
    return {check["name"]: check["result"] for check in verdict["checks"]}


@pytest.mark.long
def test_as_classes_whose_checker_is_needed_to_judge_again():
    own = runpy.run_path(str(EXAMPLE / "counter_plugin.py"))
    classes = {"faults": [own["Drain"]], "workloads": [own["Counter"]]}
    outcome = run_scenario(document(plugins=[]), simulate=True, **classes)
    assert outcome, outcome.verdict.reason
    assert outcome.verdict.check("counted").result == "pass"
    assert "cordoned node-1" in outcome.journal.faults[0].evidence[-1].text
    assert judge(outcome.journal).result == "inconclusive"
    assert judge(outcome.journal, [own["Counted"]]) == outcome.verdict


@pytest.mark.long
@pytest.mark.campaign
def test_as_an_installed_package(tmp_path):
    groups = tomllib.loads((EXAMPLE / "pyproject.toml").read_text())["project"]["entry-points"]
    (info := tmp_path / "k8slite_counter-0.1.0.dist-info").mkdir()
    (info / "METADATA").write_text("Name: k8slite-counter\nVersion: 0.1.0\n")
    lines = (f"[{g}]\n{k} = {v}\n" for g, points in groups.items() for k, v in points.items())
    (info / "entry_points.txt").write_text("".join(lines))
    shutil.copy(EXAMPLE / "counter_plugin.py", tmp_path)
    (tmp_path / "s.json").write_text(json.dumps(document(plugins=[])))
    place = {"cwd": tmp_path, "PYTHONPATH": str(tmp_path)}
    verdict = chaos("run", "s.json", "--simulate", "--report", "out", **place)
    assert (verdict["result"], results(verdict)["counted"]) == ("pass", "pass")
    assert chaos("report", "out", **place)["result"] == "pass"


@pytest.mark.long
@pytest.mark.campaign
def test_as_a_file_with_seeds_shrinking_and_a_second_judgement(tmp_path):
    source = (EXAMPLE / "counter_plugin.py").read_text()
    (tmp_path / "counter_plugin.py").write_text(f"{source}\nopen('ran', 'w').close()\n")
    careless = document(load=[{"counter": {"rate": 5, "careful": False}}])
    (tmp_path / "s.json").write_text(json.dumps(careless))
    found = chaos("run", "s.json", "--simulate", "--seeds", "0:1", "--report", "out", cwd=tmp_path)
    assert results(found)["counted"] == "fail"
    assert found["shrunk"]["faults"] == ["pause raft-leader for 2s"]
    again = chaos("run", "shrunk.yaml", "--simulate", cwd=tmp_path / "out")
    assert results(again)["counted"] == "fail"

    (tmp_path / "ran").unlink()
    assert chaos("report", "out", cwd=tmp_path)["result"] == "inconclusive"
    assert not (tmp_path / "ran").exists()
    assert chaos("report", "out", "--plugin", "counter_plugin.py", cwd=tmp_path)["result"] == "fail"


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.machine
def test_on_real_processes():
    plugins, cluster = [str(EXAMPLE / "counter_plugin.py")], {**SMALL, "runtime": "fake"}
    steps = [{"drain": {"target": "node-1", "for": "1s"}}]
    verdict = run_scenario(document(plugins=plugins, cluster=cluster, steps=steps)).verdict
    for check in map(verdict.check, ("counted", "faults")):
        assert check.result == "pass", check.text
