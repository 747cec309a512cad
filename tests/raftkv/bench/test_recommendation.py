"""The report of `raftkv bench --failures` recommends a cluster for each store, and says why."""

import csv
import io
import statistics

import attrs
import pytest

from raftkv.bench.latency import histogram
from raftkv.bench.report import decision_page, raw
from raftkv.bench.report.recommendation import choose, describe
from raftkv.bench.report.rounds import DEGRADED, STATES, TWO_DOWN, Round, site_state
from raftkv.bench.scenarios.failures import FailureMeasurement
from tests.raftkv.bench.test_caveats import MACHINE, cell, words
from tests.raftkv.bench.test_sites import grid_of

THREE_SITES = "--sizes 3,5 --sites london,frankfurt,washington"


async def predicted_results(monkeypatch, flags, samples=300):
    """Run a benchmark in which each latency is the prediction, and etcd's kills are slow."""
    grid = grid_of(f"--failures --rounds 1 {flags}")

    async def measure(self, store, placement, step, only):
        plan = grid.prediction(placement)
        followers = sorted(
            (voter for voter in placement.voters if voter != plan.leader),
            key=lambda voter: placement.round_trips.between(plan.leader.site, voter.site),
        )
        down = dict(zip(STATES, ([], followers[:1], followers[:1]), strict=True))
        down |= {TWO_DOWN: followers[:2]} if len(followers) > 3 else {}
        found = Round(sites=placement.sites, acknowledged=100)
        found.outages["leader_killed"] = [1.658, 1.971, 4.876] if store == "etcd" else [0.1]
        for site, voters in placement.sites.items():
            if voters < placement.quorum:
                state = site_state(site)
                down[state] = [voter for voter in placement.voters if voter.site == site]
                found.outages[state] = [1.2 if site == plan.leader.site else 0.08]
                found.leader_kept |= set() if site == plan.leader.site else {state}
        for state, members in down.items():
            ms = plan.write_ms(members)
            latencies = histogram([ms / 1000] * samples)
            made = attrs.evolve(cell(len(placement.voters)), store=store, histogram_us=latencies)
            found.latency[state] = found.throughput[state] = made
            found.predicted[state] = {"predicted_ms": ms}
        return found

    monkeypatch.setattr(FailureMeasurement, "_measure", measure)
    return await FailureMeasurement(grid).run() | MACHINE


@pytest.mark.parametrize(
    ("flags", "recommended"),
    [
        (THREE_SITES, "5 members as london=2,frankfurt=2,washington=1, with the leader in london"),
        ("--sites london=3 --sites london=5", "3 members as london=3"),
        ("--sites london=3 --sites london,frankfurt,tokyo", "3 members as london=1,frankfurt=1"),
        ("--sites london,tokyo,sydney --sites london,frankfurt,tokyo", "3 members as london=1,fra"),
        ("--sites london,frankfurt,tokyo --sites london=1,frankfurt=1,dallas=1,tokyo=2", "3 mem"),
    ],
)
async def test_each_store_gets_a_recommendation(monkeypatch, flags, recommended):
    ours, theirs, *_ = (await predicted_results(monkeypatch, f"{flags} --compare etcd"))["advice"]
    assert ours.startswith(f"Recommended for raftkv: {recommended}")
    assert theirs.startswith(f"Recommended for etcd: {recommended}")
    assert "worst outage was 4,876 ms (leader killed)" in theirs


def row_of(members, degraded_ms):
    def state(rounds):
        return {"p50_ms": statistics.median(rounds), "p50_ms_by_round": rounds}

    row = {"store": "raftkv", "members": members, "tolerates": members // 2, "lost": 0}
    healthy = state([1.0] * len(degraded_ms))
    return row | {"healthy": healthy, "one_down": healthy, DEGRADED: state(degraded_ms)}


@pytest.mark.parametrize(
    ("three", "five", "members", "is_uncertain"),
    [
        ([22.0], [2.0], 3, True),
        ([22.0], [21.0], 3, False),
        ([22.0, 23.0, 22.5], [2.0, 2.1, 2.2], 5, False),
    ],
)
def test_a_gain_that_needs_more_rounds_is_named(three, five, members, is_uncertain):
    rows = [row_of(3, three), row_of(5, five)]
    text = describe(choose(rows), rows)
    assert text.startswith(f"Recommended for raftkv: {members} members")
    assert ("more --rounds" in text) == is_uncertain


async def test_the_report_shows_two_members_down_and_only_real_outages(monkeypatch):
    text = words(await predicted_results(monkeypatch, f"{THREE_SITES} --compare etcd"))
    for expected in (
        "With one follower down, the p50 is 14.7 ms, against 76.7 ms with 3 members.",
        "Going from 3 to 5 members of etcd",
        "Two followers down p50 latency, ms no quorum no quorum 76.7 76.7",
        "outage, ms no failover no failover",
        "outage when killed, ms 100 1,971 (1,658-4,876)",
        "worst 100 4,876",
        "but without london or frankfurt, one more failure stops it",
        "survives the loss of any site, but then one more failure stops it",
        "Each load is timed for 2 s.",
    ):
        assert expected in text


async def test_the_report_states_round_trips_and_slow_disks(monkeypatch):
    results = await predicted_results(monkeypatch, f"{THREE_SITES} --slow-disk frankfurt-1=37ms")
    assert results["slow_disks_ms"] == {"frankfurt-1": 37}
    assert {"sites": ["frankfurt", "london"], "ms": 13} in results["site_round_trips"]
    for text in (words(results), decision_page.render(results)):
        assert "37 ms on frankfurt-1" in text
        assert "13 ms frankfurt to london" in text


async def test_a_p99_that_pools_short_rounds_is_in_the_csv(monkeypatch):
    results = await predicted_results(monkeypatch, "--sites london=3 --rounds 3", samples=200)
    rows = list(csv.DictReader(io.StringIO(raw.as_csv(raw.failures(results)))))
    assert all(row["value"] for row in rows)
    pooled = [float(row["value"]) for row in rows if row["metric"] == "pooled_p99_ms"]
    assert pooled == [results["results"][0][state]["p99_ms"] for state in STATES]
