"""The quorum benchmark names everything that would make its figures look better than they are."""

import argparse
import itertools
import json
import os
import signal
import tempfile
from collections import Counter
from pathlib import Path

import pytest
import trio

from raftkv.bench import cells, disk
from raftkv.bench.cells import Cell, LoadOptions, check_nothing_lost, figures, load
from raftkv.bench.disk import Disk, data_parent, probe_disk
from raftkv.bench.hosts.ssh import parse_hosts
from raftkv.bench.latency import histogram, worst_ms
from raftkv.bench.load import closed_loop
from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.report import decision, decision_page
from raftkv.bench.report.advice import advice
from raftkv.bench.report.rounds import DEGRADED, STATES, Round
from raftkv.bench.report.spread import with_spread
from raftkv.bench.scenarios import launcher, quorum
from raftkv.bench.scenarios.failures import FailureMeasurement
from raftkv.bench.scenarios.outages import exit_code
from raftkv.bench.scenarios.setups import Grid
from raftkv.bench.stores.clients import MemberStatus, Stored
from raftkv.bench.stores.failovers import Failovers
from raftkv.bench.stores.members import read_all
from raftkv.bench.stores.table import leader_of, open_store, timeout_options
from raftkv.bench.testbed import Testbed as Machines
from raftkv.bench.testbed import inspect_testbed
from raftkv.client import connect

OPTIONS = LoadOptions(seconds=2)
MACHINE = {"machine": {"cpus": 2, "system": "Linux"}}


def cell(size=3, ms=2.0, clients=256, repeated=0, **more):
    cpu_us = [20 + size]
    measured = 20_000, histogram([ms / 1000] * 300), cpu_us, [1], 0, repeated, None
    return Cell("raftkv", size, clients, OPTIONS, *measured, **more)


async def run_failures(monkeypatch, make, machines=None, **settings):
    """Return the results for cells from `make(size, state)`, and the extra loads that were run."""
    extra = []

    async def inspect(*_, **__):
        return machines or Machines()

    async def measure(self, store, size, step, only):
        await trio.sleep(6)
        if only is None:
            loads = {state: make(size, state) for state in STATES}
            return Round(loads, loads, {"leader_frozen": [1.0], "leader_killed": [0.1]}, 100)
        extra.append((size, only.state))
        loads = {only.state: make(size, only.state)}
        return Round(*((loads, {}) if only.is_latency else ({}, loads)), is_extra=True)

    monkeypatch.setattr(launcher, "inspect_testbed", inspect)
    monkeypatch.setattr(FailureMeasurement, "_measure", measure)
    settings = {"sizes": [3, 5, 7], "clients": [256], "rounds": 3, "load": OPTIONS} | settings
    return await FailureMeasurement(Grid(**settings)).run() | MACHINE, extra


def words(results):
    return " ".join(decision.show(results).split())


def grid_output(*rounds, **conditions):
    results = {"fsync": True, "latency_ms": 0, "jitter_ms": 0, **conditions}
    return " ".join(quorum.show(results | {"results": [figures([r]) for r in rounds]}).split())


async def test_extra_rounds_settle_what_five_members_buy(monkeypatch, autojump_clock):
    five = itertools.cycle([3.4, 40, 3.0, 3.8, 3.2])  # One round is disturbed.

    def make(size, state):
        return (
            cell(size, {3: 26.4, 5: None}.get(size, 3) or next(five))
            if "slow" in state
            else cell(size)
        )

    hurried, extra = await run_failures(monkeypatch, make)
    assert ("from 26.4 to 3.4 ms, but more rounds" in hurried["advice"][1], extra) == (True, [])
    five = itertools.cycle([3.4, 40, 3.0, 3.8, 3.2])
    results, extra = await run_failures(monkeypatch, make, extra_seconds=90)
    assert "cuts the p50 latency with one follower down and another slow" in results["advice"][1]
    assert Counter(extra) == {(3, DEGRADED): 3, (5, DEGRADED): 3}
    assert [(r["rounds"], r["extra_rounds"]) for r in results["results"]] == [
        (3, 3),
        (3, 3),
        (3, 0),
    ]


async def test_extra_rounds_end_when_the_time_is_up(monkeypatch, autojump_clock):
    noise = itertools.cycle([1, 30, 2, 50, 9])
    _, extra = await run_failures(monkeypatch, lambda n, _: cell(n, next(noise)), extra_seconds=40)
    assert len(extra) == 6


def test_a_wide_spread_is_shown_as_a_range():
    assert with_spread(10.5, [9.12, 10.5, 328.6]) == "10.5 (9.12-329)"


async def test_elections_are_reported_for_each_size_and_state(monkeypatch, autojump_clock):
    def make(size, state):
        disturbed = int((size, state) == (5, "one_down"))
        return cell(size, repeated=disturbed, elections=disturbed)

    results, _ = await run_failures(monkeypatch, make, rounds=1)
    table = words(results)
    assert table.count("unplanned elections 0 0 0") == 2
    assert "unplanned elections 0 2 0" in table
    for text in (table, decision_page.render(results)):
        assert "2 loads with 5 raftkv members (one follower down) had to be repeated" in text


async def test_hosts_are_described_and_aliases_are_one_machine(monkeypatch, autojump_clock):
    disks = {"a": Disk("/d", "xfs", 1.5, False), "b": Disk("/d", "tmpfs", 0.001, True)}
    machines = Machines(disks, {"a": "1", "b": "2", "c": "1"}, {("a", "b"): 280.0})
    hosts = parse_hosts("a,b,c", "raftkv", "/d")
    results, _ = await run_failures(
        monkeypatch,
        lambda *_: cell(ms=9, leader="b", round_trip_ms=7),
        machines,
        sizes=[3],
        hosts=hosts,
    )
    assert results["isolation"] == "shared-hosts"
    for expected in (
        "values and NO DISK",
        "1.5 ms on a (xfs)",
        "280.00 ms a to b",
        "leader took 7.00 ms. The leader was on b.",
        "data in b:/d was in memory",
        "hosts a and c are the same machine",
        "election timeout is short",
    ):
        assert expected in words(results)


def test_results_of_release_1_3_still_render():
    results = json.loads((Path(__file__).parent / "failures-1.3.json").read_text())
    assert "Going from 3 to 5 members" in decision.show(results)
    assert "Warning" not in decision.show(results) + decision_page.render(results)
    assert (exit_code(results), advice(results["results"])[1][:5]) == (0, "Going")


def test_a_load_generator_that_limits_the_throughput_is_named():
    assert "Warning" not in grid_output(cell(clients=1, unloaded_ms=0.1), cell(unloaded_ms=1))
    assert "256 clients cannot exceed about 12,800/s" in grid_output(cell(unloaded_ms=20))
    assert "generator ran out of CPU time" in grid_output(cell(load_busy_share=0.97))


async def test_memory_is_not_called_a_disk(monkeypatch, tmp_path):
    memory = tmp_path / "memory"
    memory.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(memory))
    monkeypatch.setattr(disk, "PERSISTENT_TEMPORARY", str(tmp_path))
    monkeypatch.setattr(disk, "_mount_of", lambda d: ("tmpfs" if d == str(memory) else "xfs", ""))
    assert (data_parent(None), data_parent(str(memory))) == (str(tmp_path), str(memory))
    moved = await inspect_testbed(None, (), 1)
    assert "temporary directory is in memory" in grid_output(cell(), **moved.results())
    text = grid_output(cell(), **(await inspect_testbed(str(memory), (), 1)).results())
    assert ("NO DISK" in text, "synced" in text) == (True, False)


@pytest.mark.skipif(not os.access("/dev/shm", os.W_OK), reason="needs /dev/shm")
def test_a_real_tmpfs_is_recognized():
    if " /dev/shm tmpfs " not in Path("/proc/mounts").read_text():
        pytest.skip("/dev/shm is no tmpfs")
    found = probe_disk("/dev/shm")
    assert (found.file_system, found.in_memory) == ("tmpfs", True)


def test_a_host_behind_nat_can_have_its_own_listen_address():
    hosts = parse_hosts("a,b=192.0.2.1,c=192.0.2.2/10.0.0.2", "raftkv", "/d")
    expected = [("", ""), ("192.0.2.1", ""), ("192.0.2.2", "10.0.0.2")]
    assert [(host.address, host.listen) for host in hosts] == expected


async def test_a_write_that_is_wrong_on_one_follower_is_found():
    keys = [b"failover/1", b"failover/2", b"failover/3"]
    copies = [{key: Stored(key.ljust(256, b"."), 1) for key in keys} for _ in range(3)]
    del copies[1][keys[0]]
    copies[2][keys[2]] = copies[2][keys[2]]._replace(version=2)  # It was never acknowledged.

    class Members:
        async def status(self, member):
            return MemberStatus(member == 0, 3, 1)

        async def page(self, member, start, end):
            return dict(sorted(each for each in copies[member].items() if each[0] >= start)[:1])

    running = Running("raftkv", ["a:1", "b:1", "c:1"], [], [], Path())
    assert await Failovers(running, Members(), 1.0, keys[:2]).audit() == (1, 1)


async def test_a_duplicated_write_fails_the_run(monkeypatch, autojump_clock):
    results, _ = await run_failures(monkeypatch, lambda *_: cell(), sizes=[3], rounds=1)
    results["results"][0]["duplicated"] = 1
    assert (exit_code(results), "banner fail" in decision_page.render(results)) == (1, True)
    assert "DUPLICATED 1 write" in advice(results["results"])[0]


@pytest.mark.slow
async def test_duplicated_puts_and_loads_without_samples_are_errors(tmp_path, monkeypatch):
    async def nothing_answered(*_):
        return 0.0, [closed_loop.Load(argparse.Namespace(), 0.0).summary()]

    async with open_store("raftkv", 1, parent=str(tmp_path)) as running:
        async with connect(*running.endpoints) as kv:
            for _ in range(2):
                await kv.put(b"bench/1", b"%012d" % 1)
        assert await read_all(running, b"bench/") == {b"bench/1": b"%012d" % 1}
        await check_nothing_lost(running, {"bench/1": 1}, {"bench/1": 2})
        with pytest.raises(BenchFailed, match="DUPLICATED a put of bench/1"):
            await check_nothing_lost(running, {"bench/1": 1}, {"bench/1": 1})
        monkeypatch.setattr(cells, "_generate", nothing_answered)
        with pytest.raises(BenchFailed, match="no request was answered within 2 s"):
            await load(running, 1, OPTIONS)


def test_slow_connections_do_not_shorten_a_load_and_a_final_stall_counts(monkeypatch):
    clock = [0.0]

    class Distant:
        """Connecting takes 5 s and a response 0.5 s, until the store stalls at 11 s."""

        def __init__(self, *_):
            clock[0] += 5
            self.asked = []

        def ask(self, asking):
            self.asked = [client for client, _ in asking]

        def receive(self):
            clock[0] += 0.5
            return self.asked if clock[0] < 11 else []

        def fileno(self):
            return readable.fileno()

        def close(self):
            pass

    monkeypatch.setattr(closed_loop, "LoadSocket", Distant)
    monkeypatch.setattr(
        closed_loop, "time", argparse.Namespace(monotonic=lambda: clock[0], process_time=lambda: 0)
    )
    found = closed_loop.Load(closed_loop.Plan("raftkv", "put", [None], 1, 1, 5.0, 8, 10, 1), 1.0)
    read_end, write_end = os.pipe()
    os.close(write_end)
    with open(read_end) as readable:
        closed_loop.generate(found)
    summary = found.summary()
    assert (found.counting_from, summary["requests"], summary["unloaded_seconds"]) == (8.5, 5, 0.5)
    assert worst_ms(summary["histogram_us"]) == pytest.approx(3000, rel=0.01)


@pytest.mark.slow
@pytest.mark.long
async def test_an_election_during_a_load_is_counted(tmp_path, monkeypatch):
    generate = cells._generate

    async def after_a_stall(running, *arguments):
        monkeypatch.setattr(cells, "_generate", generate)
        leader = running.processes[arguments[0]]
        leader.send_signal(signal.SIGSTOP)
        others = [each for n, each in enumerate(running.endpoints) if n != arguments[0]]
        async with connect(*others) as kv:
            await kv.put(b"k", b"v")
        leader.send_signal(signal.SIGCONT)
        return await generate(running, *arguments)

    monkeypatch.setattr(cells, "_generate", after_a_stall)
    options = timeout_options("raftkv", 0.5)
    with trio.fail_after(120):
        async with open_store("raftkv", 3, parent=str(tmp_path), options=options) as running:
            await leader_of(running)
            found = await load(running, 0, LoadOptions(seconds=0.5, rate=20))
    assert min(found.elections, found.repeated) >= 1
