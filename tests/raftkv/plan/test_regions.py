"""The planner with the regions of clouds and with witnesses, and its plot."""

import json
import statistics
from xml.etree import ElementTree

import pytest

from raftkv.base.page.markup import render
from raftkv.bench.sites import regions
from raftkv.bench.sites.formulas import Conditions
from raftkv.bench.sites.placement import place
from raftkv.bench.sites.round_trips import BUILT_IN, read_round_trips
from raftkv.plan.assessment import assess
from raftkv.plan.chart import chart
from raftkv.plan.search import Offer, best_spreads
from tests.raftkv.bench.test_plot import overlapping
from tests.raftkv.cli.support import raftkv


@pytest.mark.parametrize(
    ("a", "b", "milliseconds", "source"),
    [
        ("eu-central-1", "us-east-1", 85.6, "5 June 2020"),
        ("us-east-1a", "us-east-2c", 10.5, "5 June 2020"),
        ("europe-west4-a", "europe-west1", 7.4, "Google Cloud"),
        ("west-europe", "northeurope", 19, "June 2025"),
        ("us-east-1a", "us-east-1b", 2, "assumed"),
        ("eu-west-2", "uksouth", 5, "estimated"),
    ],
)
def test_each_round_trip_has_its_source(a, b, milliseconds, source):
    assert BUILT_IN.between(a, b) == pytest.approx(milliseconds / 1000)
    assert source in BUILT_IN.source(a, b)
    own = BUILT_IN.with_own(read_round_trips(f"{a},{b},7", is_yaml=False))
    assert (own.between(b, a), own.source(b, a)) == (0.007, "your own table")


def test_estimates_are_as_near_to_the_published_figures_as_the_docs_say():
    pairs = regions.published().items()
    errors = [abs(regions.estimate(*pair) / trip.seconds - 1) for pair, trip in pairs]
    assert statistics.median(errors) < 0.15
    assert statistics.quantiles(errors, n=10)[-1] < 0.35


def test_a_witness_does_not_lead_even_where_it_would_be_best(tmp_path):
    flags = "--sites us-east-1,us-east-2,eastus --sizes 5 --client-sites us-east-1 -o json"
    page = tmp_path / "plan.html"
    found = json.loads(
        raftkv("plan", *flags.split(), "--witness", "us-east-1", "--report", str(page)).stdout
    )
    (each,) = found["placements"]
    assert found["recommended"] == "us-east-1=1,us-east-2=2,eastus=2"
    leaders = [each, *each["routes"], *each["losses"].values()]
    assert {one["leader"] for one in leaders} == {"us-east-2", "eastus"}
    assert [trip["source"] for trip in found["round_trips"]].count(regions.ESTIMATED) == 2
    first_table = page.read_text().partition("</table>")[0].partition("<table>")[2]
    assert first_table.count("recommended") == 1
    assert "only estimated from the distance: eastus to us-east-1" in page.read_text()


@pytest.mark.parametrize(
    ("flags", "advice"),
    [
        ("--witness tokyo", "not among the --sites"),
        ("--witness zone-a --leader zone-a", "never leads"),
        ("--sites london=1,tokyo=2 --witness tokyo", "witnesses alone are a majority"),
        ("--witness zone-a,zone-b,zone-c", "witnesses alone are a majority"),
        ("--sites us-eastt-1,us-east-2", "did you mean us-east-1?"),
    ],
)
def test_a_wrong_witness_or_region_is_refused(flags, advice):
    ran = raftkv("plan", *flags.split())
    assert (ran.returncode, advice in ran.stderr) == (2, True), ran.stderr


def test_a_witness_is_chosen_among_many_sites_only_as_a_follower():
    sites = dict.fromkeys(("eu-west-1", "eu-west-2", "eu-west-3", "eu-central-1", "us-east-1"), 1)
    conditions = Conditions(clients=("eu-west-2",), witnesses=("eu-west-2",))
    (best,) = best_spreads(3, Offer(place(sites, {}, {}, BUILT_IN), conditions))
    assert (best.leader, "eu-west-2" in best.placement.sites) == ("eu-west-3", True)


@pytest.mark.parametrize("availability", [1.0, 0.999, 0.01])
@pytest.mark.parametrize("count", [1, 30])
def test_the_labels_of_the_plot_never_overlap(count, availability):
    conditions = Conditions(member_availability=availability, site_availability=1, failovers=0)
    sites = list(regions.LOCATIONS)[::3][:count]
    placements = [
        place({site: 1 + n % 3, "tokyo": 2}, {}, {}, BUILT_IN) for n, site in enumerate(sites)
    ]
    assessments = [assess(each, conditions) for each in placements]
    root = ElementTree.fromstring(render(chart(assessments, assessments[0])))
    assert (len(list(root.iter("circle"))), overlapping(root, 7.3)) == (count, [])
