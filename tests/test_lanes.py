"""The lanes run every test once, and hide no failure."""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.failures import recorded
from tests.lanes import MARKERS, repeat_failures
from tests.sharing import LANES

ROOT = Path(__file__).parents[1]
pytestmark = pytest.mark.slow


def python(*words):
    return subprocess.run([sys.executable, *words], cwd=ROOT, capture_output=True, text=True)


def collected(*options):
    files = (
        "tests/k8slite/cluster/test_killed.py",
        "tests/test_lessons.py",
        "tests/sim/test_reshaping.py",
    )
    listed = python("-m", "pytest", "--collect-only", "-q", *files, *options).stdout
    return [line for line in listed.splitlines() if "::" in line]


@pytest.mark.long
def test_each_test_is_in_exactly_one_suite():
    suites = [collected("-m", markers) for markers in MARKERS.values()]
    assert all(suites)
    assert sorted(test for suite in suites for test in suite) == sorted(collected())


@pytest.mark.long
def test_each_test_is_in_exactly_one_lane():
    lanes = [collected(f"--lane={lane}") for lane in LANES]
    assert all(lanes)
    assert sorted(test for lane in lanes for test in lane) == sorted(collected())
    assert [f for files in LANES.values() for f in files if not (ROOT / f).exists()] == []


def test_one_failed_lane_fails_the_run_and_shows_its_output():
    lanes = {"main": ["true"], "other": ["sh", "-c", "echo why; exit 3"]}
    output = python("-c", f"from tests.lanes import run; print(run({lanes}))").stdout
    assert "--- lane other\nwhy" in output
    assert "other       FAILED" in output
    assert output.endswith("False\n")


SAMPLE = """
import pathlib, pytest

@pytest.mark.parametrize("word", ["a b@c"])
def test_broken(word):
    assert pathlib.Path(__file__).with_name("mended").exists(), "not mended"

def test_later():
    with open(pathlib.Path(__file__).with_name("runs"), "a") as runs:
        runs.write("x")
"""


@pytest.mark.long
def test_a_failure_is_printed_with_its_command_and_repeated_alone(tmp_path, monkeypatch):
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    (tmp_path / "conftest.py").write_text("from tests.conftest import *")
    (tmp_path / "pytest.ini").write_text("[pytest]\naddopts = --dist loadgroup")
    record, test = tmp_path / "records/short.main", "test_sample.py::test_broken[a b@c]"
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))

    command = [sys.executable, "-m", "pytest", "-n1", f"--failures={record}"]
    said = subprocess.run(command, capture_output=True, text=True).stderr
    assert "not mended" in said
    again = shlex.split(said.partition("repeat it: ")[2])
    assert subprocess.run(again).returncode == pytest.ExitCode.TESTS_FAILED
    assert not repeat_failures(record.parent)
    assert recorded(record) == [test]

    (tmp_path / "mended").touch()
    assert repeat_failures(record.parent)
    assert (recorded(record), (tmp_path / "runs").read_text()) == ([], "x")
