"""The pure parts of the dashboard: access, the feed, the menu of faults, and recording."""

import math
import random
import shlex

import attrs
import pytest
import yaml

from k8slite.cli.command import parser
from k8slite.grammar.fields import Invalid
from k8slite.lab import journal as r
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.journal.leadership.failovers import failovers
from k8slite.lab.journal.sample import sample_records
from k8slite.lab.scenario.format import scenario_from, yaml_of
from k8slite.lab.scenario.steps import Inject, Wait
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.tools.dashboard.access import refusal
from k8slite.lab.tools.dashboard.feed import Feed
from k8slite.lab.tools.dashboard.menu import offers
from k8slite.lab.tools.dashboard.recording import Episode, steps_of
from tests.k8slite.lab.report.test_files import unpack


@pytest.mark.parametrize(
    ("headers", "query_token", "status"),
    [
        ({}, "secret", None),
        ({"authorization": "Bearer secret", "origin": "http://127.0.0.1:80"}, "", None),
        ({"host": "localhost:9000", "origin": "http://localhost:9000"}, "secret", None),
        ({}, "", 401),
        ({}, "sécret", 401),
        ({"authorization": "Bearer other"}, "", 401),
        ({"host": ""}, "secret", 403),
        ({"host": "127.0.0.1.example.com"}, "secret", 403),
        ({"origin": "http://example.com"}, "secret", 403),
        ({"origin": "http://127.0.0.1:81"}, "secret", 403),
        ({"origin": "null"}, "secret", 403),
    ],
)
def test_access_needs_the_token_a_loopback_host_and_the_same_origin(headers, query_token, status):
    sent = {k.encode(): v.encode() for k, v in {"host": "127.0.0.1:80", **headers}.items()}
    refused = refusal(sent, query_token, "secret")
    assert (refused and refused[0]) == status


@pytest.mark.parametrize("seed", range(3))
def test_a_page_that_follows_has_what_a_new_page_gets(seed):
    rng, feed = random.Random(seed), Feed(records_max=60, requests_max=100)
    records, requests, position = [], {}, ""
    history = sorted(sample_records(rounds=3, rate=10), key=lambda record: record.t)
    for record in history:
        feed.add(record)
        if rng.random() < 0.05 or record is history[-1]:
            update = feed.update(position, record.t)
            if update["fresh"]:
                records, requests = [], {}
            position = update["position"]
            records += update["records"]
            for load in update["loads"]:
                requests.setdefault(load["name"], []).extend(unpack(load))
    whole = feed.update("", history[-1].t)
    assert records == whole["records"]
    assert requests == {load["name"]: unpack(load) for load in whole["loads"]}
    assert whole["start"] > 40
    assert all(0 < len(each) <= 100 for each in requests.values())


def test_forgetting_keeps_the_state_and_the_faults_that_last():
    feed = Feed(records_max=20)
    feed.add(r.FaultStarted(0, 1, "pause", "lasting"))
    feed.add(r.Readiness(0, "node", "node-1", "ready"))
    for t in range(1, 500):
        feed.add(r.Readiness(t, "pod", f"default/job-{t}", "ready"))
        feed.add(r.Readiness(t, "pod", f"default/job-{t}", "gone"))
    kept = feed.update("not a position", 500)["records"]
    assert len(kept) < 50
    assert {"lasting", "node-1"} <= {each.get("text", each.get("name")) for each in kept}


def test_a_failover_is_timed_once_and_completed_as_records_arrive():
    feed, update = Feed(), {"position": ""}
    for record in sorted(sample_records(rate=20), key=lambda each: getattr(each, "end", each.t)):
        feed.add(record)
        update = feed.update(update["position"], record.t)
    (whole,) = failovers(r.Journal(sample_records(rate=20)))
    assert whole.recovery is not None
    assert [each["total"] for each in update["failovers"]] == [pytest.approx(whole.total, abs=1e-5)]


@pytest.mark.parametrize(
    ("target", "options", "has", "lacks"),
    [
        ("raft-leader", "", {"kill", "partition", "slow-disk", "skew"}, {"fail-dns"}),
        ("scheduler-1", "", {"kill", "delay"}, {"fill", "hang-disk"}),
        ("pod:default/web-0", "", {"kill", "fill", "fail-dns", "restart", "reset"}, {"lose-disk"}),
        ("control-plane-1", "peers: control-plane-2", {"partition", "drop"}, {"kill"}),
    ],
)
def test_the_menu_offers_what_fits_with_commands_that_parse(target, options, has, lacks):
    found = offers(target, "inf", options, "other")
    words = {offer["word"] for offer in found}
    assert has <= words
    assert not lacks & words
    commands = parser("chaos")
    for offer in found:
        assert commands.parse_args(shlex.split(offer["command"])[1:]).name == "other"
        assert parse_step(offer["step"]).seconds == math.inf


@pytest.mark.parametrize(
    ("target", "options", "message"),
    [
        ("raft-leder", "", "did you mean 'raft-leader'"),
        ("node-1", "by: 200", "no unit"),
        ("node-1", "jiter: 5ms", "did you mean 'jitter'"),
        ("raftkv2", "", "did you mean 'raftkv-2'"),
        ("control-plane-1", "by: 300ms, direction: in", "direction: unknown value 'in'"),
        ("control-plane-1", "by: 300ms, variance: 50ms", "unknown option 'variance'.* jitter"),
        ("control-plane-1", "bt: 300ms, jitter: 50ms", "'bt'. Valid: peers, direction, by,"),
        ("control-plane-1", "latency: 300ms", "unknown option 'latency'.* by,"),
        ("control-plane-1", "direction: inbound", "unknown value 'inbound'"),
        ("control-plane-1", "by: 1s, percent: 5%", "no fault has 'by' and 'percent' together"),
        ("control-plane-1", "for: soon", "for: must be a duration"),
        ("control-plane-1", "target: node-1", "in the Target field"),
        ("node-1", "by 200ms", "as in a scenario"),
        ("node-1", "by: [", "as in a scenario"),
    ],
)
def test_the_menu_explains_a_mistake(target, options, message):
    with pytest.raises(Invalid, match=message):
        offers(target, "5s", options, "")


def test_a_recording_keeps_overlaps_ends_every_fault_and_shortens_idle_time():
    kill = parse_step({"kill": {"target": "raft-leader", "for": "5s"}})
    cut = parse_step({"partition": {"target": "node-1"}})
    episodes = [
        Episode(kill, 100, 5, end=105.2),
        Episode(cut, 102, math.inf, end=110),
        Episode(kill, 900, 5, end=901),
        Episode(cut, 903, math.inf),
    ]
    steps = steps_of(episodes, now=907)
    assert steps == (
        *(Wait(2), Inject(kill)),
        *(Wait(2), Inject(attrs.evolve(cut, seconds=8))),
        *(Wait(8 + 15), Inject(attrs.evolve(kill, seconds=1))),
        *(Wait(3), Inject(attrs.evolve(cut, seconds=4))),
        Wait(4 + 2),
    )
    assert scenario_from(yaml.safe_load(yaml_of(Scenario(steps=steps)))).steps == steps
