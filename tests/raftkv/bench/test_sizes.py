"""The last lines of the quorum benchmark, and the further rounds that they need."""

import random
from collections import Counter
from statistics import median

import pytest
import trio

from raftkv.bench.cells import Cell, LoadOptions
from raftkv.bench.latency import histogram
from raftkv.bench.report.sizes import conclusion, summary
from raftkv.bench.scenarios.grid import Measurement
from raftkv.bench.scenarios.quorum import show
from raftkv.bench.scenarios.setups import Grid


async def measured(costs, noise, *, seed=0, waiting=0.0, rounds=3, extra_seconds=200):
    """The results for made-up members, and how often each cell was measured."""
    grid = Grid(
        list(costs), [1, 16, 64], LoadOptions(seconds=1), rounds=rounds, extra_seconds=extra_seconds
    )
    measurement, counts, rng = Measurement(grid), Counter(), random.Random(seed)

    async def cell(setup):
        await trio.sleep(grid.cell_seconds)
        size, clients = setup.cluster, setup.clients
        counts[size, clients] += 1
        cost = costs[size] * rng.lognormvariate(0, noise)
        figures = round(1000 * clients / cost), histogram([cost / 1000]), [], [], 0, 0, None
        return Cell("raftkv", size, clients, setup.load, *figures, waiting_share=waiting)

    measurement._cell = cell
    return await measurement.run(), counts


async def test_each_size_is_compared_with_the_next_smaller_one(autojump_clock):
    results, counts = await measured({4: 2, 1: 0.5, 3: 1}, 0)
    assert set(counts.values()) == {3}
    assert show(results).splitlines()[-1] == (
        "  4 members survive 1 failure: 2.00 ms, 32,000/s; versus 3: "
        "latency +100% (+100% to +100%), throughput -50% (-50% to -50%)"
    )


async def test_only_undecided_cells_get_further_rounds_until_the_time_is_up(autojump_clock):
    results, counts = await measured({1: 0.01, 3: 1, 5: 1}, 0.3, seed=1)
    assert {cell for cell, n in counts.items() if n > 3} == {(3, 1), (5, 1), (3, 64), (5, 64)}
    assert sum(counts.values()) <= 27 + 200 / 4
    assert "need more rounds" in show(results)


async def test_further_rounds_decide_a_small_cost(autojump_clock):
    results, counts = await measured({3: 1, 5: 1.2}, 0.1)
    low, high = results["sizes"][1]["p50_ms"]["interval"]
    assert 1 < low < 1.2 < high
    assert max(counts.values()) > 3


@pytest.mark.parametrize(("waiting", "is_named"), [(0.02, False), (0.4, True)])
async def test_a_lack_of_processors_is_named(autojump_clock, waiting, is_named):
    results, _ = await measured({1: 1, 3: 2}, 0, waiting=waiting, rounds=1, extra_seconds=0)
    assert ("--failures" in show(results)) == is_named
    assert "(too few rounds)" in show(results)


def test_a_disturbed_round_does_not_turn_a_lower_rate_into_a_gain():
    def row(members, rates):
        load = {"store": "raftkv", "clients": 16, "rate": 0, "reads_percent": 0, "value_bytes": 256}
        latency = {"p50_ms": 2.0, "p50_ms_by_round": [1.9, 2.0, 2.1]}
        rate = {"per_second": median(rates), "per_second_by_round": rates}
        return {"members": members, **load, **latency, **rate}

    text = conclusion(summary([row(3, [1250, 1250, 200]), row(5, [800, 790, 810])]))
    assert "1,250/s" in text
    assert "800/s" in text
    assert "throughput -36% (too few rounds)" in text
