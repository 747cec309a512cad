"""The whole demo, as `make demo` runs it: its exit code tells whether all checks passed."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from k8slite.demo import story
from k8slite.lab.experiments.on_processes import PLAIN_PROCESSES
from k8slite.lab.journal.verdict import Check, Result, Verdict
from k8slite.lab.kits.service.checks import PODS_UNKNOWN

DEMO = (sys.executable, "-m", "k8slite.cli.main", "demo")


@pytest.mark.slow
@pytest.mark.machine
@pytest.mark.parametrize(
    "runtime",
    [
        "auto",
        pytest.param("process", marks=[pytest.mark.long, pytest.mark.campaign, pytest.mark.root]),
    ],
)
def test_the_demo_passes(runtime: str) -> None:
    """`auto` runs containers as root, and processes otherwise."""
    command = [*DEMO, "--runtime", runtime]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "All checks succeeded" in done.stdout
    assert "PASS demo: the cluster lost no write" in done.stdout
    assert "was not checked" not in done.stdout
    assert len(re.findall("note: pods .*processes", done.stdout + done.stderr)) <= 1
    report = Path(re.search("^Report: (.*)", done.stdout, re.MULTILINE)[1])
    assert report.name == "report.html"
    assert report.exists()
    shutil.rmtree(report.parent)
    pasted = f"PATH=/usr/bin:/bin; {done.stdout.splitlines()[-1]} --help"
    assert "usage: k8slite up" in subprocess.check_output(["sh", "-c", pasted], cwd="/", text=True)


@pytest.mark.parametrize("runtime", ["auto", "process"])
def test_without_busybox_plain_processes_are_announced_once(runtime, monkeypatch, capsys):
    monkeypatch.setattr(story, "find_busybox", lambda: None)
    experiment = story._plan(["--runtime", runtime])
    assert capsys.readouterr().err.count("note: ") + experiment.announces_runtime == 1


@pytest.mark.parametrize(
    ("result", "notes"), [(Result.PASS, ["other"]), (Result.FAIL, [PODS_UNKNOWN, "other"])]
)
def test_the_result_has_only_new_and_relevant_notes(result, notes):
    caveats = [f"{PLAIN_PROCESSES}. Containers are unavailable", PODS_UNKNOWN, "other"]
    verdict = Verdict("demo", [Check("errors", result, "")], caveats=caveats)
    assert re.findall("note: (.*)", story._show(verdict)) == notes
