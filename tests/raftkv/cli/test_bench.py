"""The quorum benchmark runs, reports its counts and cleans up."""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import trio

from raftkv.bench.cells import LoadOptions
from raftkv.bench.scenarios.grid import measure
from raftkv.bench.scenarios.quorum import add_arguments, run
from raftkv.bench.scenarios.setups import Grid


def run_quorum(grid: Grid) -> list[dict[str, Any]]:
    """Measure every cell. Returns the `figures` of each. Raises BenchFailed, OSError."""
    results: list[dict[str, Any]] = trio.run(measure, grid)["results"]
    return results


@pytest.mark.long
def test_results_have_their_fields_and_the_directory_is_clean(tmp_path: Path) -> None:
    options = LoadOptions(seconds=1.5, connections=2)
    (result,) = run_quorum(Grid([3], [8], options, directory=str(tmp_path)))
    assert (result["members"], result["clients"], result["store"]) == (3, 8, "raftkv")
    assert result["requests"] > 0
    # On a busy machine, there may be too few samples for the tail.
    known = [result[name] for name in ("p50_ms", "p90_ms", "p99_ms") if result[name] is not None]
    assert known == sorted(known)
    assert known[0] > 0
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("sizes", ["", "1,x", "0"])
def test_bad_sizes_are_a_sentence(sizes: str, capsys: pytest.CaptureFixture[str]) -> None:
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    assert run(parser.parse_args(["--sizes", sizes])) == 2
    assert "list of numbers" in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.campaign
def test_json_output(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    arguments = ["--sizes", "1", "--clients", "2", "--seconds", "0.2", "--dir", str(tmp_path)]
    assert run(parser.parse_args([*arguments, "-o", "json"])) == 0
    told = json.loads(capsys.readouterr().out)
    assert (told["bench"], told["fsync"], told["results"][0]["members"]) == ("quorum", True, 1)


@pytest.mark.long
def test_a_benchmark_and_its_children_import_nothing_from_the_working_directory(tmp_path):
    for name in ("raftkv", "trio", "json"):
        (tmp_path / f"{name}.py").write_text(f"raise SystemExit('the user has a {name}.py')")
    flags = ["--sizes=1", "--clients=1", "--seconds=0.2", "--rounds=1", f"--dir={tmp_path}"]
    command = [Path(sys.executable).parent / "raftkv", "bench", *flags]
    ran = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stderr
