"""The whole demo, as `make demo` runs it: its exit code tells whether all checks passed."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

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
    report = Path(re.search("^Report: (.*)", done.stdout, re.MULTILINE)[1])
    assert report.name == "report.html"
    assert report.exists()
    shutil.rmtree(report.parent)
    pasted = f"PATH=/usr/bin:/bin; {done.stdout.splitlines()[-1]} --help"
    assert "usage: k8slite up" in subprocess.check_output(["sh", "-c", pasted], cwd="/", text=True)
