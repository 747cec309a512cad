"""The values of --allow-egress, and which clusters block egress."""

import pytest

from k8slite.cli.command import parser
from k8slite.cluster.launcher.start import CannotStart
from k8slite.cluster.options.reading import new_spec, parse_options
from k8slite.cluster.settings.egress import DESTINATIONS, keeping_operands
from k8slite.cluster.settings.spec import InvalidSpec
from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.experiment import plan
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.worlds.fixtures.options import plan_cluster
from k8slite.network.allowances import parse_allowance, with_port

SCENARIO = """
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: mine}
spec:
  cluster: {runtime: process}
  setup: [{run: kubectl apply -f mine.yaml}]
  steps: [{wait: 1s}]
"""


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path))


@pytest.mark.parametrize(
    ("text", "inside", "outside"),
    [
        ("192.0.2.7", ("192.0.2.7", 0), ("192.0.2.8", 80)),
        ("10.1.2.3/8:80-81", ("10.9.9.9", 81), ("10.9.9.9", 82)),
        (":443", ("2001:db8::1", 443), ("192.0.2.7", 80)),
        ("2001:db8::/32", ("2001:db8::1", 80), ("192.0.2.7", 80)),
        (with_port("2001:db8::1", 53), ("2001:db8::1", 53), ("2001:db8::1", 54)),
    ],
)
def test_addresses_ranges_and_ports_cover_only_themselves(text, inside, outside):
    assert parse_allowance(text).covers(*inside)
    assert not parse_allowance(text).covers(*outside)


def test_a_wildcard_covers_subdomains_and_no_address():
    allowance = parse_allowance("*.Example.com.")
    names = "a.example.com", "a.b.example.com", "example.com", "badexample.com"
    assert list(map(allowance.has_name, names)) == [True, True, False, False]
    assert not allowance.covers("192.0.2.7", 80)


@pytest.mark.parametrize(
    "text", ["https://a.com", "a.com:0", "a.com:70000", "a:9-1", "10.0.0.256", "a b", "a:", "a,,b"]
)
def test_a_malformed_destination_is_refused(text):
    with pytest.raises(Invalid):
        DESTINATIONS.read(text)


def test_files_take_a_switch_or_a_list():
    values = True, False, [], ["a.com", " b.com:1"], "a.com,b.com"
    expected = ["all", "none", "none", "a.com,b.com:1", "a.com,b.com"]
    assert list(map(DESTINATIONS.read, values)) == expected
    assert [DESTINATIONS.read(DESTINATIONS.write(text)) for text in expected] == expected


@pytest.mark.parametrize(
    ("words", "value"),
    [
        ("run --allow-egress my.yaml", "all"),
        ("run --allow-egress 10.0.0.0/8 my.yaml --allow-egress=a.com:1", "10.0.0.0/8,a.com:1"),
        ("service --allow-egress default/shop", "all"),
        ("search my.yaml --allow-egress a.com", "a.com"),
        ("operator --run x --workload a.yaml --allow-egress", "all"),
    ],
)
def test_the_flag_adds_up_and_leaves_operands_alone(words, value):
    parsed = parser("chaos").parse_args(keeping_operands(["chaos", *words.split()]))
    assert parsed.allow_egress == value


def test_tests_block_egress_and_up_does_not(tmp_path):
    options = {"runtime": "fake"}
    assert not new_spec(parse_options("up", options), tmp_path)[0].blocks_egress
    assert plan_cluster("", options)[1].blocks_egress
    assert not plan_cluster("", {**options, "allow_egress": True})[1].blocks_egress
    assert plan(read_scenario("leader-kill")).spec.blocks_egress


def test_the_users_pods_run_as_processes_only_with_all_egress_allowed(tmp_path):
    (file := tmp_path / "mine.yaml").write_text(SCENARIO)
    for settings in ({}, {"allowEgress": "a.com"}):
        with pytest.raises(Invalid, match="pass --allow-egress without a list"):
            plan(read_scenario(file, settings=settings))
    assert plan(read_scenario(file, settings={"allowEgress": "all"})).spec.runtime == "process"
    assert plan(read_scenario("pod-kill", settings={"runtime": "process"})).spec.runs_only_shipped
    with pytest.raises(CannotStart, match="allow_egress=True"):
        plan_cluster("", {"runtime": "process"})
    with pytest.raises(InvalidSpec, match="--runtime process"):
        plan_cluster("", {"runtime": "process", "allow_egress": ["a.com"]})
