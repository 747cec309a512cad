"""Loads on a schedule, mixes, spreads, and clusters that others run."""

import json
import os
import random
import signal
import subprocess
import sys

import pytest
import trio

from raftkv.bench.cells import Cell, LoadOptions, figures, load
from raftkv.bench.latency import histogram
from raftkv.bench.processes import BenchFailed
from raftkv.bench.report.quorum_plot import draw
from raftkv.bench.report.spread import NOISE, difference, with_spread
from raftkv.bench.scenarios import etcd_api, grid
from raftkv.bench.scenarios.quorum import show
from raftkv.bench.stores.table import open_store
from tests.raftkv.cli.support import raftkv


def test_chance_is_rarely_called_a_difference_and_a_real_one_is():
    rng = random.Random(1)

    def rounds(mean):
        return [rng.gauss(mean, 5) for _ in range(3)]

    assert sum(difference(rounds(100), rounds(100)) != NOISE for _ in range(1000)) < 60
    assert sum(difference(rounds(60), rounds(100)) == NOISE for _ in range(1000)) < 120
    assert (difference([50, 50], [100, 100]), difference([1], [9])) == ("-50%", "unknown")
    assert with_spread(2000, [1900, 2000, 2200]) == "2,000 ±10%"


@pytest.mark.long
@pytest.mark.slow
async def test_a_stall_shows_in_all_requests_that_were_due_during_it(tmp_path):
    async def stall(member):
        while True:
            await trio.sleep(0.1)
            member.send_signal(signal.SIGSTOP)
            await trio.sleep(0.4)
            member.send_signal(signal.SIGCONT)

    async with (
        open_store("raftkv", 1, parent=str(tmp_path)) as running,
        trio.open_nursery() as tasks,
    ):
        tasks.start_soon(stall, running.processes[0])
        found = figures([await load(running, 0, LoadOptions(seconds=1.5, rate=200))])
        tasks.cancel_scope.cancel()
    assert found["p50_ms"] > 50  # Four in five were due while the member was stopped.


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
@pytest.mark.tool("etcd")
def test_both_stores_take_the_load_of_kubernetes(tmp_path):
    flags = "--sizes 1 --workload kubernetes --rates 100 --compare etcd --rounds 1 --seconds 500ms"
    ran = raftkv("bench", *flags.split(), "--dir", str(tmp_path), "-o", "json")
    assert ran.returncode == 0, ran.stderr
    found = json.loads(ran.stdout)
    assert [(row["store"], row["leader_bytes"] > 4 * 2048 * 0.7) for row in found["results"]] == [
        ("raftkv", True),  # the log, and three watchers
        ("etcd", True),
    ]
    assert "Latency against offered load" in draw(found)


def measuring(monkeypatch, capacity, fail_at=None):
    """Replace the measurement of a cell. Returns the order in which cells are measured."""
    order = []

    async def cell(self, setup):
        if len(order) == fail_at:
            raise BenchFailed("a member ended")
        order.append((setup.cluster, setup.load.rate))
        done = min(setup.load.rate or capacity, capacity) * setup.load.seconds + len(order)
        return Cell(
            "raftkv",
            setup.cluster,
            setup.clients,
            setup.load,
            done,
            histogram([0.001]),
            [1],
            [1],
            0,
            0,
            None,
        )

    monkeypatch.setattr(grid.Measurement, "_cell", cell)
    return order


def test_rounds_alternate_and_end_at_saturation(monkeypatch):
    order = measuring(monkeypatch, capacity=150)
    found = trio.run(
        grid.measure, grid.Grid([3, 5], [], LoadOptions(), rounds=2, rates=[100, 200, 400])
    )
    assert order == [(3, 100), (3, 200), (5, 100), (5, 200)] * 2
    assert NOISE in show(found)
    assert 'class="range"' in draw(found)


def test_what_was_measured_before_a_failure_is_printed_and_drawn(monkeypatch, tmp_path):
    measuring(monkeypatch, capacity=100, fail_at=2)
    ran = raftkv("bench", "--clients", "1", "-o", "json", "--svg", str(tmp_path / "a.svg"))
    found = json.loads(ran.stdout)
    assert (ran.returncode, len(found["results"]), found["incomplete"]) == (1, 2, True)
    assert (tmp_path / "a.svg").exists()


@pytest.mark.parametrize(
    "flags",
    [
        "--svg /nowhere/a.svg",
        "--dir /nowhere",
        "--reads 101",
        "--rates fast",
        "--seconds 5x",
        "--leader london",
        "--sites london=3 --learners tokyo --compare etcd",
        "--endpoints nowhere",
        "--endpoints https://127.0.0.1:1",
        "--endpoints 127.0.0.1:1 --kill-leader",
    ],
)
def test_a_wrong_flag_is_refused_before_measuring(monkeypatch, flags):
    order = measuring(monkeypatch, capacity=100)
    assert (raftkv("bench", *flags.split()).returncode, order) == (2, [])


ACROSS_NAMESPACES = """
set -e
mount -t tmpfs run /run
ip link add hub type bridge; ip address add 10.77.0.9/24 dev hub
ip link set hub up; ip link set lo up
for n in 1 2 3; do
  ip netns add m$n; ip link add v$n type veth peer eth0 netns m$n; ip link set v$n master hub up
  ip -n m$n address add 10.77.0.$n/24 dev eth0; ip -n m$n link set eth0 up; ip -n m$n link set lo up
  ip netns exec m$n $SERVE --name m$n --data-dir "$1/m$n" --initial-cluster $CLUSTER \
    --listen-client-urls http://10.77.0.$n:2379 --advertise-client-urls http://10.77.0.$n:2379 \
    --listen-peer-urls http://10.77.0.$n:2380 --initial-advertise-peer-urls http://10.77.0.$n:2380 \
    >"$1/m$n.log" 2>&1 &
done
ALL=10.77.0.1:2379,10.77.0.2:2379,10.77.0.3:2379
until etcdctl --endpoints $ALL put theirs kept >/dev/null 2>&1; do sleep 0.2; done
$RAFTKV bench --endpoints $ALL --clients 4 --rounds 1 --seconds 300ms -o json
etcdctl --endpoints $ALL get "" --from-key --keys-only
"""


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
@pytest.mark.root
@pytest.mark.tool("etcd")
@pytest.mark.tool("etcdctl")
@pytest.mark.tool("ip")
@pytest.mark.parametrize("store", ["raftkv", "etcd"])
def test_a_cluster_on_other_hosts_is_loaded_and_left_as_it_was(tmp_path, store):
    ours = f"{sys.executable} -m raftkv.cli"
    environment = os.environ | {
        "RAFTKV": ours,
        "SERVE": f"{ours} serve" if store == "raftkv" else "etcd",
        "CLUSTER": ",".join(f"m{n}=http://10.77.0.{n}:2380" for n in (1, 2, 3)),
    }
    alone = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
    command = [*alone, "sh", "-c", ACROSS_NAMESPACES, "sh", str(tmp_path)]
    ran = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)
    assert ran.returncode == 0, ran.stderr
    measured, *keys = ran.stdout.split("\n")
    (row,) = json.loads(measured)["results"]
    assert (row["store"], row["requests"] > 0, [*filter(None, keys)]) == (store, True, ["theirs"])


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
@pytest.mark.tool("etcd")
def test_both_stores_compact_and_take_snapshots_under_a_sustained_load(tmp_path):
    flags = "etcd-api --sustained --seconds 4 --rounds 1 -o json"
    ran = raftkv("bench", *flags.split(), "--dir", str(tmp_path))
    assert ran.returncode == 0, ran.stderr
    found = json.loads(ran.stdout)
    for side in ("raftkv_by_round", "etcd_by_round"):
        (rate,), (p99,), (worst,), (megabytes,) = (row[side] for row in found["results"])
        assert (rate > 0, worst >= p99 > 0, megabytes > 10) == (True, True, True)
    (row,) = (line for line in etcd_api.show(found).splitlines() if etcd_api.SNAPSHOTS in line)
    assert row.split()[-2:] == [str(taken) for (taken,) in found["snapshots"].values()]
