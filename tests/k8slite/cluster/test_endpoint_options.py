"""What --control-plane-endpoint makes of a cluster's spec, files, targets and partitions."""

import ipaddress
import json
import random

import attrs
import pytest

from k8slite.cluster.changes.configuring import unchangeable, with_changeable
from k8slite.cluster.host import capabilities, isolation
from k8slite.cluster.options.description import document_of
from k8slite.cluster.options.reading import new_spec, parse_options
from k8slite.cluster.settings.endpoint import pool_without
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec, components
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.state.plane_files import read_files
from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.pods import translate
from k8slite.lab.faults.values import resolve
from k8slite.lab.faults.vocabulary import parse_step
from k8slite.lab.injection.processes.holders import with_holder_nodes
from k8slite.lab.injection.processes.links import switch_cuts
from k8slite.lab.kits.address.observer import with_address_checks
from k8slite.lab.scenario.addresses import check_subnet
from k8slite.lab.scenario.format import scenario_from
from k8slite.lab.targets.notation import parse_target
from k8slite.lab.targets.resolution import NoTarget, NotNow, Process, Snapshot, resolve_target
from k8slite.lab.worlds.processes import clusters
from k8slite.lab.worlds.simulation import limits
from raftkv.base.host import Address

POD = (
    "{apiVersion: v1, kind: Pod, metadata: {name: vip}, spec: {containers: [{name: c, image: i}]}}"
)
PLACE = Place(port=1, slot=0, first_port=2, bridge="10.89.0.1", subnet="10.89.0.0/24")
KIND = {"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}


@pytest.fixture
def make(tmp_path, monkeypatch):
    """Return a function that makes a spec as `up` does, on a machine with containers."""
    (tmp_path / "vip.yaml").write_text(POD)

    def make(*, rootless=False, before=None, **options):
        def choose(runtime, proxy, directory):
            runtime = runtime.replace("auto", "oci")
            proxy = "userspace" if runtime == "process" else "iptables"
            return capabilities.Choice(runtime, proxy, user_namespace=rootless)

        monkeypatch.setattr(capabilities, "choose", choose)
        monkeypatch.setattr(isolation, "tools_problem", lambda: "")
        usual = {"control_plane_endpoint": "10.89.0.100", "static_pods": [tmp_path / "vip.yaml"]}
        return new_spec(parse_options("local", usual | options), tmp_path, before)[0]

    return make


def addresses_of(spec):
    return {spec.node_name(number): PLACE.node_address(number) for number in spec.node_numbers}


def test_each_control_plane_gets_a_node_at_a_known_address_that_scaling_keeps(make):
    spec = make(nodes=1, control_planes=2)
    assert (spec.realistic, spec.isolated_nodes, spec.fast) == (True, True, False)
    assert spec.endpoint == Address("10.89.0.100", 6443)
    assert addresses_of(attrs.evolve(spec.with_planes([2, 5]), nodes=2)) == {
        "node-1": "10.89.0.11",
        "node-2": "10.89.0.12",
        "control-plane-2": "10.89.0.102",
        "control-plane-5": "10.89.0.105",
    }


def test_the_control_plane_nodes_of_a_kind_config_keep_their_names_and_settings(make):
    nodes = [{"role": "control-plane", "labels": {"a": "b"}}, {"role": "worker"}]
    spec = make(config={**KIND, "nodes": [*nodes, {"role": "control-plane"}]})
    assert addresses_of(spec) == {
        "kind-worker": "10.89.0.11",
        "kind-control-plane": "10.89.0.101",
        "kind-control-plane2": "10.89.0.102",
    }
    assert spec.settings_of(91).all_labels["a"] == "b"
    assert ClusterSpec.from_json(json.loads(json.dumps(spec.to_json()))) == spec
    described = make(config=document_of(spec), before=spec)
    assert described == spec
    smaller = make(config={**KIND, "nodes": nodes}, before=spec)
    assert not unchangeable(spec, smaller)
    assert addresses_of(with_changeable(spec, smaller)) == addresses_of(spec)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"control_plane_endpoint": "[fd00::1]:6443"}, "IPv6 is not supported"),
        ({"control_plane_endpoint": "k8s.example.com:6443"}, "host names are not supported"),
        ({"control_plane_endpoint": "10.89.0.100:0"}, "port must be from 1"),
        ({"control_plane_endpoint": "127.0.0.5"}, "is reserved"),
        ({"control_plane_endpoint": "10.89.0.1"}, "network itself needs this address"),
        ({"control_plane_endpoint": "10.89.0.12"}, "node 2 needs this address"),
        ({"control_plane_endpoint": "10.89.0.109"}, "a control plane needs this address"),
        ({"control_plane_endpoint": "10.96.0.100"}, "Services use 10.96.0.0/16"),
        ({"control_plane_endpoint": None}, "--static-pods needs --control-plane-endpoint"),
        ({"node_cidr": "10.90.0.0/16"}, "not in --node-cidr"),
        ({"node_cidr": "nonsense"}, "--node-cidr 'nonsense'"),
        ({"nodes": 91}, "at most 90"),
        ({"static_pods": None}, "name its manifest with --static-pods"),
        ({"static_pods": "/no/such.yaml"}, "no such regular file"),
        ({"upstream": True}, "does not work with --upstream"),
        ({"api_only": True}, "does not work with --api-only"),
        ({"apiserver_health_check": "tcp"}, "replaces the built-in load balancer"),
        ({"runtime": "process"}, "needs containers"),
        ({"runtime": "cri=unix:///a.sock"}, "external runtime"),
        ({"rootless": True}, "needs root"),
    ],
)
def test_what_cannot_work_is_refused_before_anything_starts(make, options, words):
    with pytest.raises((InvalidSpec, capabilities.UnsupportedOption), match=words):
        make(**options)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (POD.replace("Pod", "DaemonSet"), "exactly one Pod"),
        (f"{POD}\n---\n{POD}", "exactly one Pod"),
        ("", "exactly one Pod"),
        ("{apiVersion: v1, kind: Pod}", "pod.yaml: "),
        (POD.replace("name: c", "name: C_"), "containers"),
        ("a: [", "pod.yaml"),
    ],
)
def test_a_manifest_that_a_kubelet_would_skip_is_refused(tmp_path, text, words):
    (tmp_path / "pod.yaml").write_text(text)
    with pytest.raises(ValueError, match=words):
        read_files(str(tmp_path), "")


@pytest.mark.parametrize("has_endpoint", [True, False])
def test_an_older_release_refuses_these_clusters(make, tmp_path, has_endpoint):
    tcp = {"control_plane_endpoint": None, "static_pods": None, "apiserver_health_check": "tcp"}
    spec = make(**({} if has_endpoint else tcp))
    assert spec.realistic
    Layout(tmp_path).write(spec, PLACE)
    assert json.loads(Layout(tmp_path).config.read_text())["format"] >= 5


@pytest.mark.parametrize("last", [100, 128, 200, 254])
def test_the_built_in_load_balancer_never_hands_out_the_endpoint(last):
    pool = ipaddress.ip_network(pool_without(PLACE.balancer_pool, Address(f"10.89.0.{last}", 1)))
    assert ipaddress.ip_address(f"10.89.0.{last}") not in pool
    assert pool.num_addresses == (128 if last < 128 else 64)


def snapshot_of(spec, *holders):
    processes = (
        Process(part.name, part.role, part.node, plane_node="" if part.node else plane)
        for part in components(spec)
        for plane in [f"control-plane-{part.number}"]
    )
    return Snapshot(
        tuple(processes), address_holders={"endpoint": holders, "10.89.0.9": ["node-1"]}
    )


@pytest.mark.parametrize("target", ["control-plane-2", "host:control-plane-2", "holder:endpoint"])
def test_a_control_plane_and_its_node_fail_together(make, target):
    snapshot = snapshot_of(make(), "control-plane-2")
    hit = resolve_target(parse_target(target), snapshot, random.Random(0))
    assert hit.nodes == ("control-plane-2",)
    roles = ["raftkv", "apiserver", "controller-manager", "scheduler"]
    assert set(hit.components) == {"kubelet-92", "proxy-92", *(f"{role}-2" for role in roles)}


def test_a_holder_is_the_one_node_that_answers(make):
    def names(target, *holders):
        assert str(parse_target(target)) == target
        return resolve_target(parse_target(target), snapshot_of(make(), *holders), None).names

    assert names("apiserver-holder", "control-plane-3") == ("apiserver-3",)
    assert names("holder:10.89.0.9") == ("node-1",)
    for holders in ([], ["control-plane-1", "control-plane-2"]):
        with pytest.raises(NotNow):
            names("holder:endpoint", *holders)
    with pytest.raises(NoTarget, match="node-1 runs no raftkv"):
        names("raft-holder", "node-1")
    fault = parse_step({"kill": {"target": {"pods": {"holder": "endpoint"}}}})
    (pods,) = with_holder_nodes(fault, snapshot_of(make(), "control-plane-3")).targets()
    assert pods.nodes == ("control-plane-3",)


def test_a_partitioned_control_plane_is_cut_off_from_clients_too(make):
    spec = make(nodes=1, control_planes=2)
    fault = parse_step({"partition": {"target": "control-plane-2"}})
    cuts = switch_cuts({1: resolve(fault, snapshot_of(spec), random.Random(0))}, spec, PLACE)
    assert {cut.destination for cut in cuts if cut.source == "node-92"} == {
        "node-1",
        "node-91",
        "host",
    }


def scenario(**spec):
    return scenario_from({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})


def test_every_address_that_a_run_uses_is_checked_once():
    given = scenario(
        load=[{"http": {"address": "10.89.0.200:80"}}],
        steps=[{"kill": f"holder:10.89.0.{last}"} for last in (100, 200, 201, 202)],
        expect=[{"address": {"at": "10.89.0.202", "maxGap": "1s"}}],
    )
    checked = [check.at for check in with_address_checks(given, "10.89.0.100").expect]
    assert checked == ["10.89.0.202", "endpoint", "10.89.0.200:80", "10.89.0.201"]


@pytest.mark.parametrize(
    ("at", "added"), [("10.89.0.100", ["endpoint"]), ("10.89.0.100:6443", []), ("endpoint", [])]
)
def test_a_check_of_arp_alone_does_not_replace_that_of_the_endpoint(at, added):
    given = scenario(expect=[{"address": {"at": at}}])
    assert [check.at for check in with_address_checks(given, "10.89.0.100").expect] == [at, *added]


def test_an_address_that_cannot_be_observed_is_refused(make):
    given = scenario(expect=[{"address": "10.1.2.3"}])
    with pytest.raises(Invalid, match=r"nodeCidr: 10\.1\.2\.0/24"):
        check_subnet(given, PLACE.subnet)
    with pytest.raises(Invalid, match="a simulation has no virtual addresses"):
        limits.check(given)
    plain = {"control_plane_endpoint": None, "static_pods": None}
    with pytest.raises(Invalid, match="needs root"):
        clusters.check(given, make(**plain, rootless=True))
    with pytest.raises(Invalid, match="has no endpoint"):
        clusters.check(scenario(steps=[{"kill": "apiserver-holder"}]), make(**plain))


def test_a_power_loss_reaches_the_pods_of_a_node_with_a_custom_name():
    fault = parse_step({"power-loss": {"target": "host:control-plane-2"}})
    (of_pods,) = translate(fault, 3, None, random.Random(0))
    assert of_pods.pods[0].nodes == ("control-plane-2",)
