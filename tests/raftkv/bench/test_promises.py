"""Performance targets are measured one by one; a missed one is reported and sets the exit code."""

from __future__ import annotations

import argparse
import json
from pathlib import Path
from typing import Any

import attrs
import pytest
import trio

from raftkv.bench.processes import BenchFailed
from raftkv.bench.report import quorum_table
from raftkv.bench.report.comparison import add_ratios
from raftkv.bench.scenarios import targets
from raftkv.bench.scenarios.check_perf import throughput
from raftkv.bench.scenarios.setups import Grid

pytestmark = [pytest.mark.long, pytest.mark.campaign]

TINY = targets.Effort(seconds=0.3, rounds=1, kills=1, keys=200, watchers=20, idle=0.0)


def test_rows_without_etcd(tmp_path: Path) -> None:
    effort = attrs.evolve(TINY, directory=str(tmp_path))
    told = trio.run(targets.measure, effort, ["watch", "start", "failover"])
    words = [row["promise"] for row in told["results"]]
    assert words == [
        "events to 20 watchers on 20 connections",
        "memory of an idle member",
        "memory with 200 keys",
        "start with 200 keys",
        "failover, median of 1 kills",
    ]
    assert told["results"][0]["holds"] is False  # 20 watchers are too few for 100,000 events/s
    assert list(tmp_path.iterdir()) == []


@pytest.mark.tool("etcd")
def test_a_row_beside_etcd(tmp_path: Path) -> None:
    effort = attrs.evolve(TINY, directory=str(tmp_path))
    (row,) = trio.run(targets.measure, effort, ["gets"])["results"]
    assert row["etcd"].endswith("/s")
    assert list(tmp_path.iterdir()) == []


def test_puts_are_held_against_those_of_etcd(monkeypatch: pytest.MonkeyPatch) -> None:
    """The measurement is tested in `test_quorum`; here its results are given."""
    rates = {("raftkv", 3): 30.0, ("raftkv", 5): 10.0, ("etcd", 3): 9.0, ("etcd", 5): 6.0}

    async def measure(grid: Grid) -> dict[str, Any]:
        cells = [(s, m, c) for m in grid.sizes for c in grid.clients for s in grid.stores]
        rows = [
            {
                "store": s,
                "members": m,
                "clients": c,
                "per_second": rates[s, m] * c,
                "p50_ms": 10 / rates[s, m],
            }
            for s, m, c in cells
        ]
        return {"results": rows}

    monkeypatch.setattr(targets, "measure_grid", measure)
    told = trio.run(targets.measure, TINY, ["puts"])["results"]
    assert {row["promise"]: row["holds"] for row in told} == {
        "puts, 3 members, 64 clients": True,
        "puts, 3 members, 256 clients": True,
        "median of a put, 3 members, 1 client": True,
        "puts, 5 members, 64 clients": False,
        "puts, 5 members, 256 clients": False,
        "median of a put, 5 members, 1 client": True,
        "puts lost from 3 to 5 members, 64 clients": False,
        "puts lost from 3 to 5 members, 256 clients": False,
    }
    assert (told[0]["measured"], told[0]["etcd"]) == ("1,920/s (3.3 x)", "576/s")
    assert (told[-1]["measured"], told[-1]["etcd"]) == ("67%", "33%")


@pytest.mark.parametrize(("holds", "code"), [(True, 0), (False, 1)])
def test_the_exit_code_tells(
    holds: bool, code: int, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def part(effort: targets.Effort) -> list[targets.Row]:
        return [targets.Row("one", "> 0", "1", holds=holds)]

    monkeypatch.setitem(targets.PARTS, "gets", part)  # type: ignore[misc]
    parser = argparse.ArgumentParser()
    targets.add_arguments(parser)
    assert targets.run(parser.parse_args(["--only", "gets"])) == code
    (row,) = (line for line in capsys.readouterr().out.splitlines() if "> 0" in line)
    assert ("NO" in row) is not holds
    assert targets.run(parser.parse_args(["--only", "gets", "-o", "json"])) == code
    assert json.loads(capsys.readouterr().out)["results"][0]["holds"] is holds


def test_what_cannot_be_measured_does_not_hold(monkeypatch: pytest.MonkeyPatch) -> None:
    async def broken(effort: targets.Effort) -> list[targets.Row]:
        raise BenchFailed("a member ended")

    async def fine(effort: targets.Effort) -> list[targets.Row]:
        return [targets.Row("one", "> 0", "1", holds=True)]

    monkeypatch.setitem(targets.PARTS, "gets", broken)  # type: ignore[misc]
    monkeypatch.setitem(targets.PARTS, "watch", fine)  # type: ignore[misc]
    told = trio.run(targets.measure, TINY, ["gets", "watch"])
    assert [row["holds"] for row in told["results"]] == [False, True]
    assert "a member ended" in told["results"][0]["measured"]
    assert targets.verdict(told) == 1


def test_unknown_parts_are_refused(capsys: pytest.CaptureFixture[str]) -> None:
    parser = argparse.ArgumentParser()
    targets.add_arguments(parser)
    assert targets.run(parser.parse_args(["--only", "gest"])) == 2
    assert "'gest'" in capsys.readouterr().err


def test_what_etcdctl_says() -> None:
    assert throughput("60 / 60 Boo!\nPASS: Throughput is 149 writes/s\nPASS\n") == 149
    assert throughput("FAIL: Throughput too low: 8451 writes/s\nFAIL\n") == 8451
    for said in ("", "Error: context deadline exceeded\n", "FAIL: ERROR(x) -> 3\n"):
        with pytest.raises(BenchFailed):
            throughput(said)


def test_ratios_compare_the_same_cell() -> None:
    def row(store: str, members: int, rate: float) -> dict[str, object]:
        return {
            "store": store,
            "op": "put",
            "members": members,
            "clients": 1,
            "per_second": rate,
        }

    rows = [row("raftkv", 3, 30.0), row("etcd", 3, 10.0), row("raftkv", 5, 1.0)]
    add_ratios(rows)
    assert [each.get("ratio") for each in rows] == [3.0, None, None]


def test_at_a_fixed_rate_the_table_shows_the_ratio_of_latencies():
    results = json.loads((Path(__file__).parent / "grid-1.6.json").read_text())
    measured = results["results"][1] | {"rate": 100}
    results["results"] = [measured | {"p50_ms": 15.0}, measured | {"store": "etcd", "p50_ms": 10.0}]
    add_ratios(results["results"])
    lines = quorum_table.show(results).splitlines()
    heading, ours, *_ = (line for line in lines if not line.startswith("#"))
    assert heading.count("RATIO") == 1
    assert ours[: heading.index("P50 RATIO") + len("P50 RATIO")].endswith("1.5")
