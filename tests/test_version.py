"""The version is written in one place, and the commands and their files carry it."""

import json
import re
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from raftkv.base.version import VERSION

ROOT = Path(__file__).parents[1]


def output_of(program, *words, cwd=None):
    command = [Path(sys.executable).with_name(program), *words]
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize("program", ["k8slite", "raftkv"])
def test_a_command_prints_the_version(program):
    assert output_of(program, "--version") == f"{program} {VERSION}\n"


def test_the_newest_release_in_the_changelog_is_this_one():
    assert re.search(r"^## (\d\S+)", (ROOT / "CHANGELOG.md").read_text(), re.M)[1] == VERSION


@pytest.mark.long
@pytest.mark.slow
def test_the_journal_and_the_reports_of_a_run_carry_the_version(tmp_path):
    spec = {"cluster": {"controlPlanes": 1, "nodes": 0}, "steps": [{"wait": "1s"}]}
    document = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "metadata": {"name": "idle"}}
    (tmp_path / "idle.yaml").write_text(json.dumps({**document, "spec": spec}))
    flags = ("--simulate", "--report", ".", "-o", "json")
    printed = output_of("k8slite", "chaos", "run", "idle.yaml", *flags, cwd=tmp_path)
    assert json.loads(printed)["k8slite"] == VERSION
    header = (tmp_path / "journal.jsonl").read_text().splitlines()[0]
    assert json.loads(header)["about"]["k8slite"] == VERSION
    junit = ElementTree.parse(tmp_path / "junit.xml")
    assert junit.find(".//property[@name='k8slite']").get("value") == VERSION
    assert f">k8slite {VERSION}<" in (tmp_path / "report.html").read_text()
