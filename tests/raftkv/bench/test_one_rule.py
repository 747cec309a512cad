"""All benchmarks give the same ratio and the same verdict for the same rounds."""

import random

import pytest

from bench.compare.ratios import Figure, compared
from k8slite.bench.pods.report import combine
from k8slite.bench.rounds import medians
from k8slite.codegen.comparisons import Comparison
from raftkv.bench.report.sizes import Cost
from raftkv.bench.report.spread import NOISE, compare, difference
from raftkv.bench.scenarios.etcd_api import _row


def rounds(rng, count, typical):
    return [round(typical * rng.lognormvariate(0, 0.1)) for _ in range(count)]


@pytest.mark.parametrize("count", [2, 3, 4, 8])
def test_all_benchmarks_agree_on_random_rounds(count):
    rng, seen = random.Random(count), set()
    for _ in range(40):
        ours, theirs = rounds(rng, count, rng.choice((500, 800, 1000))), rounds(rng, count, 1000)
        found = compare(ours, theirs)
        seen.add(found.is_real)
        cost = Cost("rate", {"rate_by_round": ours}, {"rate_by_round": theirs}).estimate()
        published = Comparison("rate", ours, theirs, higher_is_better=True)
        commits = compared(Figure("rate"), theirs, ours)
        api = _row("rate", theirs, ours)
        verdicts = difference(ours, theirs), published.verdict, commits["verdict"], api["change"]
        assert {cost["real"], *(verdict != NOISE for verdict in verdicts)} == {found.is_real}
        sides = {"k8slite": ours, "kubernetes": theirs}
        rows = [{"server": side, "per_second": rate} for side in sides for rate in sides[side]]
        pods = combine(
            [{side: [("x", "s", sides[side][n])] for side in sides} for n in range(count)]
        )
        ratios = [row["ratio"] for row in (cost, commits, api, medians(rows)[0], pods[0])]
        assert [published.ratio, *ratios] == [pytest.approx(found.ratio, abs=0.006)] * 6
    assert seen == {False, True}


@pytest.mark.parametrize("count", [2, 3, 5, 10])
def test_equal_sides_rarely_differ(count):
    rng = random.Random(count)
    pairs = ((rounds(rng, count, 1000), rounds(rng, count, 1000)) for _ in range(500))
    assert sum(compare(*pair).is_real for pair in pairs) <= 35
