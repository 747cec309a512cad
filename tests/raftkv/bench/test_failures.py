"""`raftkv bench --failures`: its table, its check for lost writes, and the pinning of members."""

import contextlib
import json
import os

import pytest
import trio

from raftkv.base.version import VERSION
from raftkv.bench.__main__ import main
from raftkv.bench.cells import Cell, LoadOptions
from raftkv.bench.cores import Pinning, divide, usable_cores
from raftkv.bench.hosts.ssh import open_session, parse_hosts
from raftkv.bench.latency import histogram
from raftkv.bench.processes import BenchFailed
from raftkv.bench.report import decision, decision_page
from raftkv.bench.report.advice import advice
from raftkv.bench.report.rounds import STATES, Round, combine
from raftkv.bench.scenarios.failures import FailureMeasurement
from raftkv.bench.scenarios.outages import exit_code
from raftkv.bench.scenarios.setups import Grid
from raftkv.bench.stores.clients import FAILED, open_cluster_client
from raftkv.bench.stores.failovers import Failovers, frozen
from raftkv.bench.stores.partitions import PartitionableLinks
from raftkv.bench.stores.table import leader_of, open_store, timeout_options
from raftkv.client import connect
from tests.waiting import until

OPTIONS = LoadOptions(seconds=1)


def made_up(sizes, speeds=(0.99, 1, 1.01), lost=0, is_drift=True):
    """Return results in which only three members suffer from a slow follower.

    With `is_drift`, all sizes see the same speed in the same round, so that pairing removes it.
    """

    def rounds(size):
        order = speeds if is_drift or size == sizes[0] else speeds[::-1]
        return [one_round(size, speed) for speed in order]

    def one_round(size, speed):
        cells = {}
        for state in STATES if size > 2 else ["healthy"]:
            seconds = 0.02 if (size, state) == (3, "one_down_one_slow") else 0.002
            figures = 9000, histogram([seconds / speed]), [5, (25 + 5 * size) / speed], [], 0, 0
            cells[state] = Cell("raftkv", size, 1, OPTIONS, *figures, None)
        return Round(cells, cells, {"leader_frozen": [1.0, 1.4]} if size > 2 else {}, 100, lost)

    rows = [combine(rounds(size), with_estimate=True) for size in sizes]
    return FailureMeasurement(Grid(sizes, [256], OPTIONS)).results() | {
        "results": rows,
        "advice": advice(rows),
        "machine": {"cpus": 2, "system": "Linux"},
    }


def test_the_advice_claims_only_what_the_rounds_show():
    recommended, to_five, to_six = made_up([3, 5, 6])["advice"]
    assert recommended.startswith("Recommended for raftkv: 5 members.")
    assert "Its worst outage was 1,400 ms (leader frozen)." in recommended
    assert "2 failures instead of 1" in to_five
    assert "from 20.0 to 2.0 ms" in to_five
    assert "estimated throughput on separate hosts changes by -20% (-20% to -20%)" in to_five
    assert ("no additional failure" in to_six, "latency" in to_six) == (True, False)
    for speeds in ([1], [0.3, 2]):
        recommended, unsure = made_up([3, 5], speeds, is_drift=False)["advice"]
        assert ("too few rounds" in unsure, "latency" in unsure) == (True, False)


def test_any_number_of_sizes_fits_100_columns():
    text = decision.show(made_up(range(1, 16)))
    assert max(map(len, text.splitlines())) <= 100
    assert text.count("1,200 ±17%") == text.count("  1,400") == 13
    assert decision.show(made_up([3, 5, 7, 9])).count("Failures tolerated") == 1


def test_a_lost_write_fails_the_run_and_leads_the_report():
    results = made_up([1, 3], lost=1)
    assert (exit_code(results), exit_code(made_up([3]))) == (1, 0)
    assert "LOST 3 acknowledged writes" in results["advice"][0]
    assert "Recommended" not in decision.show(results)
    assert "banner fail" in decision_page.render(results)


@pytest.mark.parametrize(
    ("flags", "problem"),
    [
        ("--election-timeout 1s --endpoints 127.0.0.1:1", "cannot change the members"),
        ("--target all --protocol raftkv", "needs --protocol etcd"),
        ("--sites london=3 --slow-disk london=5ms --compare etcd", "raftkv only"),
        ("--sites london,tokyo --sizes 99", "at most 15"),
        ("--sites london=3,tokyo=2 --sizes 3", "--sizes differs"),
        ("--failures --rates 10,20", "several --rates"),
        ("--failures --sizes 99", "at most 15"),
        ("--remote-dir /data", "need --hosts"),
        ("--hosts a,b,c --sizes 5", "lists only 3"),
        ("--hosts a,b,c --latency wan", "cannot be combined"),
    ],
)
def test_flags_that_do_not_fit_are_refused(flags, problem, capsys, monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))  # No ssh can run, even if a check is missing.
    assert main(flags.split()) == 2
    assert problem in capsys.readouterr().err


@pytest.mark.parametrize("text", ["", "a,,b", "a,a", "-v", "a;b", "$(a)", "a b", "me@-a", "a=b"])
def test_host_names_are_only_names(text):
    with pytest.raises(ValueError, match="--hosts"):
        parse_hosts(text, "raftkv", "/data")


@pytest.mark.slow
async def test_every_request_after_a_lost_session_reports_the_cause(tmp_path, monkeypatch):
    (tmp_path / "ssh").write_text(f"#!/bin/sh\necho raftkv {VERSION}; echo Reset >&2; exit 255\n")
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    async with open_session(*parse_hosts("a", "raftkv", "/data")) as session:
        with pytest.raises(BenchFailed, match="host a: Reset"):
            await session.call("ping")
    with pytest.raises(BenchFailed, match="host a: Reset"):
        await session.call("usage")


def test_hyperthreads_and_cpu_quotas_limit_the_pinning(tmp_path, monkeypatch):
    def write(name, text):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(10))
    for cpu in range(10):
        write(f"sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list", f"{cpu % 5}")
    assert divide(usable_cores(tmp_path), 3) == ([[0, 5], [1, 6], [2, 7]], [3, 8, 4, 9])
    assert divide(usable_cores(tmp_path), 5) == Pinning()
    write("proc/self/cgroup", "0::/pod/container\n")
    write("sys/fs/cgroup/pod/container/cpu.max", "max 100000\n")
    write("sys/fs/cgroup/pod/cpu.max", "350000 100000\n")
    assert divide(usable_cores(tmp_path), 3) == Pinning()


@pytest.mark.slow
async def test_a_member_stays_pinned_after_a_restart(tmp_path):
    own = os.sched_getaffinity(0)
    async with open_store("raftkv", 1, parent=str(tmp_path), cpus=[[max(own)]]) as running:
        assert os.sched_getaffinity(running.processes[0].pid) == {max(own)}
        await running.act(0, "kill")
        await running.act(0, "restart")
        assert os.sched_getaffinity(running.processes[0].pid) == {max(own)}
    assert os.sched_getaffinity(0) == own


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("store", ["raftkv", "raftkv-grpc"])
async def test_missing_changed_and_repeated_writes_are_counted(store, tmp_path, monkeypatch):
    monkeypatch.setattr("raftkv.bench.stores.clients.PAGE_KEYS", 50)
    async with (
        open_store(store, 3, parent=str(tmp_path)) as running,
        open_cluster_client(running) as client,
        connect(*running.endpoints) as kv,
    ):
        failovers = Failovers(running, client, 1.0)
        await failovers.outage(frozen)
        assert await failovers.audit() == (0, 0)
        again = failovers.acknowledged[1]
        await kv.put(again, (await kv.get(again)).value)
        assert await failovers.audit() == (0, 1)
        await kv.delete(failovers.acknowledged[0])
        await kv.put(failovers.acknowledged[-1], b"other")
        assert await failovers.audit() == (2, 2)


@pytest.mark.slow
@pytest.mark.long
async def test_a_partitioned_leader_is_replaced_and_sees_no_writes_until_it_heals(tmp_path):
    links, options = PartitionableLinks(), timeout_options("raftkv", 0.5)
    async with (
        open_store("raftkv", 3, parent=str(tmp_path), options=options, wires=links) as running,
        open_cluster_client(running) as client,
    ):

        async def can_write():
            with contextlib.suppress(*FAILED):
                await client.put(b"k", b"v")
                return True

        async def has_advanced():
            return (await client.status(leader)).revision > before.revision

        with trio.fail_after(60):
            leader = await leader_of(running)
        before = await client.status(leader)
        with links.isolate(leader, running.processes[leader].pid):
            await until(can_write)
            await until(can_write)
            assert not await has_advanced()
        await until(has_advanced)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.tool("etcd")
def test_both_stores_are_measured_in_every_state(tmp_path, capsys):
    flags = "--failures --sizes 3 --compare etcd --rounds 1 --seconds 1 -o json"
    report = tmp_path / "report.html"
    assert main([*flags.split(), "--dir", str(tmp_path), "--report", str(report)]) == 0
    rows = json.loads(capsys.readouterr().out)["results"]
    assert [(row["store"], row["lost"]) for row in rows] == [("raftkv", 0), ("etcd", 0)]
    assert [row["protocol"] for row in rows] == ["etcd", "etcd"]
    assert all(row[state]["per_second"] for row in rows for state in STATES)
    assert all(row["acknowledged"] and row["leader_frozen"]["gaps_ms"] for row in rows)
    assert ("etcd, 3 members" in report.read_text(), [*tmp_path.iterdir()]) == (True, [report])
