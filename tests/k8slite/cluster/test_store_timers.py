"""`up --heartbeat-interval` and `--election-timeout`."""

import random

import pytest

from k8slite.cluster.components import tuning
from k8slite.cluster.options.description import document_of, options_from
from k8slite.cluster.options.reading import given_options, parse_flags
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, Component, InvalidSpec
from k8slite.cluster.settings.timings import ALONE, FAST, PROTECTED, REALISTIC, with_store_timers
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.upstream.commands import flags_of
from raftkv.server import ServerConfig


def spec_of(flags):
    return ClusterSpec(**given_options(parse_flags(flags.split())))


@pytest.mark.parametrize(
    ("flags", "heartbeat", "election"),
    [
        ("--election-timeout 5s", 0.1, 5.0),
        ("--election-timeout 200ms --fast", 0.04, 0.2),
        ("--heartbeat-interval 500ms", 0.5, 5.0),
        ("--heartbeat-interval 20ms --fast", 0.02, 0.5),
        ("--heartbeat-interval 300ms --election-timeout 2s", 2 / 7, 2.0),
    ],
)
def test_members_get_the_requested_timers(flags, heartbeat, election):
    config = tuning.member(ServerConfig(), spec_of(flags).timings)
    assert config.election_seconds == pytest.approx(election)
    assert config.heartbeat_ticks * config.tick_seconds == pytest.approx(heartbeat)


@pytest.mark.parametrize("usual", [PROTECTED, FAST, ALONE, REALISTIC])
def test_all_valid_timers_keep_the_relations_between_timings(usual):
    rng = random.Random(1)
    for _ in range(500):
        election = round(0.05 * 1000 ** rng.random(), 3)
        heartbeat = rng.choice([0.0, rng.uniform(0.01, election / 5)])
        timings = with_store_timers(usual, heartbeat, election)
        assert timings.protections == usual.protections
        assert all(timings.relations().values())


def test_a_realistic_cluster_keeps_the_leases_of_kubernetes():
    assert spec_of("--election-timeout 9s").timings.election == REALISTIC.election
    assert spec_of("--election-timeout 9s --fast").timings.election > FAST.election


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--election-timeout 5000", "has no unit: write 5000s or 5000ms"),
        ("--election-timeout 0s", "longer than 0s"),
        ("--election-timeout 1m", "from 50ms to 50s"),
        ("--heartbeat-interval 1ms", "from 10ms to 10s"),
        ("--heartbeat-interval 11s", "from 10ms to 10s"),
        ("--heartbeat-interval 300ms --election-timeout 1s", "five times"),
        ("--election-timeout 2s --store memory --control-planes 1", "leave out --store"),
    ],
)
def test_impossible_timers_are_refused(flags, message):
    with pytest.raises(InvalidSpec, match=message):
        spec_of(flags)


def test_timers_survive_the_stored_spec_and_the_config_file():
    spec = spec_of("--election-timeout 2000ms --heartbeat-interval 0.2s")
    assert ClusterSpec.from_json(spec.to_json()).timings == spec.timings
    document = document_of(spec)
    assert document["spec"]["electionTimeout"] == "2s"
    assert options_from(document)["heartbeat_interval"] == "200ms"


def test_upstream_etcd_gets_the_timers_in_milliseconds(tmp_path):
    spec = spec_of("--upstream --runtime oci --proxy iptables --election-timeout 3s")
    place = Place(port=6443, slot=0, first_port=20_000)
    flags = flags_of(Component("raftkv", 1), spec, place, Layout(tmp_path))
    assert {"--heartbeat-interval=100", "--election-timeout=3000"} <= set(flags)
