"""The whole demo, as `make demo` runs it: its exit code tells whether all checks passed."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

DEMO = (sys.executable, "-m", "k8slite.cli.main", "demo")


def run(*flags: str) -> None:
    done = subprocess.run([*DEMO, *flags], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "All checks succeeded" in done.stdout
    report = Path(done.stdout.split()[-1])
    assert report.name == "report.html"
    assert report.exists()
    shutil.rmtree(report.parent)


@pytest.mark.slow
def test_with_processes() -> None:
    run("--runtime", "process")


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("iptables-restore")
def test_with_containers() -> None:
    run("--runtime", "oci")
