"""Sites combine with sizes, latency, failures and etcd, and each link has its own delay."""

import argparse
import csv
import io
import json

import attrs
import pytest
import trio

from raftkv.bench.__main__ import main
from raftkv.bench.cells import LoadOptions
from raftkv.bench.processes import BenchFailed
from raftkv.bench.report import decision, decision_page, raw
from raftkv.bench.report.rounds import STATES, Round, site_state
from raftkv.bench.scenarios import quorum
from raftkv.bench.scenarios.failures import FailureMeasurement
from raftkv.bench.scenarios.launcher import Launcher
from raftkv.bench.scenarios.setups import Grid
from raftkv.bench.sites.formulas import Conditions
from raftkv.bench.sites.placement import place
from raftkv.bench.sites.round_trips import read_round_trips
from raftkv.bench.stores.clients import open_cluster_client
from raftkv.bench.stores.failovers import Failovers
from raftkv.bench.stores.survey import retry
from raftkv.bench.stores.table import leader_of, open_store
from raftkv.plan.assessment import assess
from tests.raftkv.bench.test_caveats import MACHINE, cell

SITES = "washington,london,frankfurt"


def grid_of(flags):
    parser = argparse.ArgumentParser()
    quorum.add_arguments(parser)
    return quorum._grid(parser.parse_args(flags.split()))


def test_sizes_are_spread_over_the_sites_nearest_to_the_leader():
    found = grid_of(f"--sizes 1,3,5 --sites {SITES} --leader london --sites london=3").placements
    assert list(map(str, found)) == [
        "london=1",
        "washington=1,london=1,frankfurt=1",
        "washington=1,london=2,frankfurt=2",
        "london=3",
    ]


@pytest.mark.parametrize(
    ("flags", "uses_grpc"),
    [
        ("", False),
        ("--compare etcd", True),
        ("--compare etcd --protocol raftkv", False),
        ("--protocol etcd", True),
        ("--target all", True),
    ],
)
def test_a_comparison_uses_the_protocol_of_etcd_by_default(flags, uses_grpc):
    assert grid_of(flags).uses_grpc == uses_grpc


def test_predictions_are_those_of_the_planner():
    grid = grid_of(f"--sizes 3 --sites {SITES} --leader london")
    (placement,) = grid.placements
    planned = assess(placement, Conditions(clients=["london"]), "london")
    prediction = grid.prediction(placement)
    assert prediction.write_ms() == round(1000 * planned.commit, 1)
    assert prediction.outage_ms() == round(1000 * planned.outage)
    for site, (leader, seconds) in planned.losses.items():
        lost = [placement.leader_in(site)]
        assert prediction.leader_without(lost).site == leader
        assert prediction.write_ms(lost) == round(1000 * seconds, 1)
    slower = grid_of(f"--sizes 3 --sites {SITES} --leader london --latency 5").prediction(placement)
    assert slower.write_ms() == pytest.approx(prediction.write_ms() + 10)


async def test_one_table_has_all_placements_and_stores(monkeypatch):
    async def measure(self, store, placement, step, only):
        made = cell(len(placement.voters), ms=15 if store == "raftkv" else 18)
        survived = [site_state(site) for site, n in placement.sites.items() if n < placement.quorum]
        made = attrs.evolve(made, store="raftkv-grpc" if store == "raftkv" else store)
        found = Round(dict.fromkeys([*STATES, *survived], made), dict.fromkeys(STATES, made))
        found.outages = {state: [1.5] for state in survived}
        found.sites, found.predicted = placement.sites, {"healthy": {"predicted_ms": 14.7}}
        return found

    monkeypatch.setattr(FailureMeasurement, "_measure", measure)
    grid = grid_of(f"--sites {SITES} --sites london=2,tokyo=1 --compare etcd --rounds 1")
    results = await FailureMeasurement(grid).run() | MACHINE
    text = " ".join(decision.show(results).split())
    for expected in (
        "3 members #1 3 members #1 3 members #2 3 members #2 raftkv etcd raftkv etcd",
        "p50 latency, ms 15.0 18.0 15.0 18.0 predicted 14.7 14.7 14.7 14.7",
        "Site london lost p50 latency, ms 15.0 18.0 no quorum no quorum",
        "Site tokyo lost p50 latency, ms - - 15.0 18.0",
        "The loss of london stops etcd as london=2,tokyo=1.",
        "Recommended for raftkv: 3 members as washington=1,london=1,frankfurt=1",
        "With 3 members #2, raftkv's healthy throughput is 1.00 times etcd's",
    ):
        assert expected in text
    assert "Site tokyo lost" in decision_page.render(results)
    rows = csv.DictReader(io.StringIO(raw.as_csv(raw.failures(results))))
    outages = [(row["store"], row["state"]) for row in rows if row["metric"] == "outage_ms"]
    assert outages[-2:] == [("raftkv", "without_tokyo"), ("etcd", "without_tokyo")]


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.tool("etcd")
@pytest.mark.parametrize("store", ["raftkv", "etcd"])
async def test_members_that_share_an_address_each_have_their_own_delay(store, tmp_path):
    round_trips = read_round_trips("a,b,20\nb,c,20\na,c,300", is_yaml=False)
    placement = place({"b": 1, "a": 1, "c": 1}, {}, {}, round_trips)
    grid = Grid(
        [], [], LoadOptions(), ("raftkv", "etcd"), directory=str(tmp_path), placements=[placement]
    )
    launcher = Launcher(attrs.evolve(grid, leader_site="a", election_seconds=3))
    with trio.fail_after(180):
        async with (
            launcher.open(store, placement) as running,
            open_cluster_client(running) as client,
        ):
            assert await leader_of(running) == 1
            await running.act(0, "kill")
            await retry(running, client.put, b"k", b"")
            began = trio.current_time()
            await retry(running, client.put, b"k", b"")
            # A busy machine can only add to the delay. With the delay of b, it would be 20 ms.
            assert trio.current_time() - began > 0.29


@pytest.mark.slow
@pytest.mark.long
async def test_a_write_without_a_quorum_fails_the_run(tmp_path):
    async with open_store("raftkv", 1, parent=str(tmp_path)) as running:
        await leader_of(running)
        async with open_cluster_client(running) as client:
            await Failovers(running, client, 0.2).confirm_outage([0])
            with pytest.raises(BenchFailed, match="ACKNOWLEDGED a write without a quorum"):
                await Failovers(running, client, 30).confirm_outage([])


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.tool("etcd")
def test_both_stores_lose_each_site(tmp_path, capsys):
    flags = "--sites london=2,frankfurt=1 --latency 5 --failures --compare etcd --rounds 1"
    load = "--seconds 1 --clients 4 --rate 30 -o json"
    assert main([*flags.split(), *load.split(), "--dir", str(tmp_path)]) == 0
    rows = json.loads(capsys.readouterr().out)["results"]
    assert [(row["store"], row["protocol"]) for row in rows] == [
        ("raftkv", "etcd"),
        ("etcd", "etcd"),
    ]
    for row in rows:
        assert "without_london" not in row
        assert row["without_frankfurt"]["p50_ms"] > 10  # --latency also applies within a site.
        assert row["one_down"]["p50_ms"] > 23  # The other member in London is down.
        assert row["one_down"]["predicted_ms"] == 24.7
