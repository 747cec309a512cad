"""The quorum benchmark: its conditions, killed leaders, slow links, and clean-up."""

from __future__ import annotations

import argparse
import json
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from raftkv.base.linux.host import OsHost
from raftkv.bench.cells import LoadOptions, check_nothing_lost, gap
from raftkv.bench.load.closed_loop import pauses
from raftkv.bench.load.sources import CheckedSource, count_of
from raftkv.bench.processes import BenchFailed, Running, environment
from raftkv.bench.scenarios.grid import measure
from raftkv.bench.scenarios.quorum import add_arguments, run, show
from raftkv.bench.scenarios.setups import Grid
from raftkv.bench.stores.links import Wires, parse_latency
from raftkv.bench.stores.table import open_store
from raftkv.client import open_client
from tests.needs import require_tool
from tests.raftkv.bench.busy import without_busy_warning
from tests.waiting import eventually

COMMAND = [sys.executable, "-m", "raftkv.cli", "bench"]


def members_below(directory: Path) -> list[str]:
    """Command lines of processes that mention this directory."""
    lines = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            lines.append((process / "cmdline").read_bytes().replace(b"\0", b" ").decode())
        except OSError:
            continue
    return [line for line in lines if str(directory) in line]


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
@pytest.mark.mostly_long(1)
def test_nothing_is_left_when_it_is_ended(how: signal.Signals, tmp_path: Path) -> None:
    command = [*COMMAND, "--sizes", "3", "--seconds", "30", "--latency", "1", "--dir"]
    process = subprocess.Popen(
        [*command, str(tmp_path)], env=environment(), stderr=subprocess.PIPE, text=True
    )
    assert process.stderr is not None
    try:
        # These are three members, and the benchmark itself.
        eventually(lambda: len(members_below(tmp_path)) == 4)
    finally:
        process.send_signal(how)
        code = process.wait(30)
    complaint = without_busy_warning(process.stderr.read())
    process.stderr.close()
    eventually(lambda: not members_below(tmp_path))  # after SIGKILL they end later than it
    if how != signal.SIGKILL:
        assert (code, complaint, list(tmp_path.iterdir())) == (130, "", [])


def test_a_member_does_not_start_after_the_benchmark_has_died(tmp_path, monkeypatch):
    late = tmp_path / "setpriv"
    late.write_text(f'#!/bin/sh\nread line\nexec {require_tool("setpriv")} "$@"\n')
    late.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    script = (
        "from pathlib import Path; from raftkv.bench.processes import start;"
        "start(['echo', 'started'], Path('/dev/stdout'))"
    )
    command, pipe = [sys.executable, "-c", script], subprocess.PIPE
    with subprocess.Popen(command, env=environment(), stdin=pipe, stdout=pipe) as benchmark:
        assert benchmark.wait(60) == 0
        output, _ = benchmark.communicate(b"\n", timeout=60)
    assert output == b""


def test_a_member_that_ends_is_an_error_and_nothing_is_left(tmp_path: Path) -> None:
    async def main() -> None:
        async with open_store("raftkv", 3, parent=str(tmp_path)) as running:
            running.processes[1].kill()
            running.processes[1].wait()

    with pytest.raises(BenchFailed, match="member 2 of raftkv ended"):
        trio.run(main)
    assert (members_below(tmp_path), list(tmp_path.iterdir())) == ([], [])


@pytest.mark.long
def test_a_killed_leader_is_reported_and_nothing_acknowledged_is_lost(tmp_path: Path) -> None:
    options = LoadOptions(seconds=4, connections=2, kill_leader=True)
    told = trio.run(measure, Grid([3], [4], options, directory=str(tmp_path)))
    (result,) = told["results"]
    assert result["gap_ms"] > 0
    assert result["lost"] == 0
    assert "GAP MS" in show(told)


def test_something_lost_is_found(tmp_path: Path) -> None:
    async def main(acknowledged: dict[str, int]) -> None:
        async with open_store("raftkv", 1, parent=str(tmp_path)) as running:
            await put(running, {b"bench/00000001": b"%012dxx" % 7, b"bench/00000002": b"%012d" % 1})
            await check_nothing_lost(running, {"bench/00000001": 7})
            await check_nothing_lost(running, {"bench/00000001": 6, "bench/00000002": 1})
            await check_nothing_lost(running, acknowledged)

    with pytest.raises(BenchFailed, match="LOST put 8"):
        trio.run(main, {"bench/00000001": 8})
    with pytest.raises(BenchFailed, match="is not there"):
        trio.run(main, {"bench/00000003": 1})


async def put(running: Running, pairs: dict[bytes, bytes]) -> None:
    host = OsHost()
    async with open_client(running.addresses, host.net, rng=host.rng) as kv:
        for key, value in pairs.items():
            await kv.put(key, value)


def test_acknowledged_puts_are_noted() -> None:
    acknowledged: dict[bytes, int] = {}
    moments: list[float] = []
    source = CheckedSource(range(0, 100, 2), 20, acknowledged, moments)
    ((_, (_, key, value)), _) = source.ask([0, 1])
    source.answered([0], 5.0)
    assert (acknowledged, moments, len(value)) == ({key: count_of(value)}, [5.0], 20)


def test_the_gap_is_the_longest_pause_after_the_kill() -> None:
    moments = [1.0, 1.001, 3.0, 3.2, 3.9, 3.95]
    assert pauses(moments) == [(1.001, 3.0), (3.0, 3.2), (3.2, 3.9), (3.9, 3.95)]
    assert gap(pauses(moments), 3.3) == pytest.approx(0.6)
    with pytest.raises(BenchFailed):
        gap(pauses(moments), 4.0)


@pytest.mark.long
@pytest.mark.campaign
def test_slow_links_slow_every_put(tmp_path: Path) -> None:
    grid = Grid([3], [2], LoadOptions(seconds=1.5), directory=str(tmp_path), wires=Wires(20.0))
    told = trio.run(measure, grid)
    assert told["results"][0]["p50_ms"] >= 40
    assert "20 ms" in show(told)


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.tool("etcd")
def test_beside_etcd(tmp_path: Path) -> None:
    stores = ("raftkv", "etcd")
    grid = Grid([3], [4], LoadOptions(seconds=0.3), stores, directory=str(tmp_path))
    ours, theirs = trio.run(measure, grid)["results"]
    assert (ours["store"], theirs["store"]) == stores
    assert theirs["requests"] > 0
    assert ours["ratio"] > 0
    assert (ours["protocol"], theirs["protocol"]) == ("etcd", "etcd")


@pytest.mark.long
def test_without_fsync(tmp_path: Path) -> None:
    grid = Grid([1], [2], LoadOptions(seconds=0.2), directory=str(tmp_path), fsync=False)
    assert trio.run(measure, grid)["fsync"] is False


@pytest.mark.parametrize("text", ["", "x", "-1", "5:x", "5:-1", "nan", "1e9"])
def test_bad_latencies_are_a_sentence(text: str) -> None:
    with pytest.raises(ValueError, match="is not a latency"):
        parse_latency(text)


def test_latencies() -> None:
    assert parse_latency("5:1") == Wires(5.0, 1.0)
    assert parse_latency("wan").latency_ms > parse_latency("lan").latency_ms


@pytest.mark.parametrize(
    "words",
    [
        ["--sizes", "1,3", "--kill-leader"],
        ["--kill-leader", "--sizes", "3", "--compare", "etcd"],
        ["--no-fsync", "--compare", "etcd"],
        ["--latency", "far"],
        ["--clients", "0"],
        ["--seconds", "0"],
        ["--rounds", "0"],
    ],
)
def test_what_makes_no_sense_is_refused(
    words: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    assert run(parser.parse_args(words)) == 2
    assert capsys.readouterr().err.startswith("bench quorum: ")


def test_raftkv_bench_is_this(tmp_path: Path) -> None:
    picture = tmp_path / "quorum.svg"
    words = ["--sizes", "1", "--clients", "2", "--rounds", "1", "-o", "json", "--svg", str(picture)]
    # A stall can swallow a short measurement, which the benchmark rightly calls an error.
    for seconds in ("0.2", "2", "20"):
        command = [*COMMAND, *words, "--seconds", seconds]
        ran = subprocess.run(
            command, env=environment(), capture_output=True, text=True, check=False
        )
        if "no request was answered" not in ran.stderr:
            break
    assert (ran.returncode, without_busy_warning(ran.stderr)) == (0, "")
    told = json.loads(ran.stdout)
    assert (told["bench"], len(told["results"])) == ("quorum", 1)
    assert "raftkv, 2 clients" in picture.read_text()
