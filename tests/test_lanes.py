"""The lanes run every test once, and hide no failure."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.sharing import ISOLATED

ROOT = Path(__file__).parents[1]
pytestmark = pytest.mark.slow


def python(*words):
    return subprocess.run([sys.executable, *words], cwd=ROOT, capture_output=True, text=True)


def test_each_test_is_in_exactly_one_lane():
    def collected(*options):
        files = ("tests/k8slite/cluster/test_killed.py", "tests/test_lessons.py")
        listed = python("-m", "pytest", "--collect-only", "-q", *files, *options).stdout
        return [line for line in listed.splitlines() if "::" in line]

    lanes = [collected(f"--lane={lane}") for lane in ("main", *ISOLATED)]
    assert all(lanes)
    assert sorted(test for lane in lanes for test in lane) == sorted(collected())
    assert [f for files in ISOLATED.values() for f in files if not (ROOT / f).exists()] == []


def test_one_failed_lane_fails_the_run_and_shows_its_output():
    lanes = {"main": ["true"], "other": ["sh", "-c", "echo why >&2; exit 3"]}
    output = python("-c", f"from tests.lanes import run; print(run({lanes}))").stdout
    assert "--- lane other\nwhy" in output
    assert "other       FAILED" in output
    assert output.endswith("False\n")
