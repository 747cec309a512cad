"""Descriptions of clusters and their ports, without starting any."""

import json
import random
import re
import socket

import attrs
import jsonschema
import pytest
import yaml

from k8slite.cli.main import main
from k8slite.cloud.machines import VirtualMachine
from k8slite.cloud.nodes import UNINITIALIZED, metadata_patch
from k8slite.cluster.changes.configuring import kubelets_to_restart, unchangeable, with_changeable
from k8slite.cluster.nodes.machines import marks_of, node_names, zone_of
from k8slite.cluster.nodes.publishing import Objects, destinations
from k8slite.cluster.options.description import KEYS, document_of, json_schema
from k8slite.cluster.options.reading import new_spec, parse_flags, parse_options
from k8slite.cluster.settings.node_settings import NodeSettings
from k8slite.cluster.settings.ports import check_distinct, parse_port, parse_ports
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec, components
from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.kinds.network import Partition
from k8slite.lab.faults.values import resolve
from k8slite.lab.injection.processes.links import switch_rules
from k8slite.lab.scenario.format import mapping_of, scenario_from
from k8slite.lab.targets.notation import parse_target
from k8slite.lab.targets.resolution import Process, Snapshot
from k8slite.lab.worlds.light.cluster import is_light
from k8slite.lab.worlds.processes.clusters import plan_cluster
from k8slite.lab.worlds.simulation import limits

HEAD = "apiVersion: k8slite.io/v1\nkind: Cluster\nspec:\n"
WHOLE = """\
  controlPlanes: 1
  runtime: process
  fast: true
  publish: [8080:30080, "0.0.0.0:5353:53/udp", 2222:22]
  featureGates: {MaxUnavailableStatefulSet: true}
  registryMirrors: {docker.io: [https://a.example.com, https://b.example.com]}
  tokenAuthFile: tokens.csv
  nodes:
  - name: big
    labels: {ready: true, tier: db}
    zone: east
    capacity: {cpu: 0.5, example.com/gpu: 2}
    mounts: [{hostPath: ., nodePath: /data/, readOnly: true}]
    publish: [8081:80]
  - taints: [gpu=yes:NoSchedule]
  - {}
"""


@pytest.fixture
def spec_of(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    (tmp_path / "tokens.csv").write_text("token,alice,1\n")

    def read(body, **options):
        (tmp_path / "c.yaml").write_text(body if body.startswith("apiV") else HEAD + body)
        return new_spec(parse_options("x", {"config": tmp_path / "c.yaml", **options}), tmp_path)[0]

    return read


def test_every_flag_of_up_is_a_field():
    assert set(KEYS) == set(vars(parse_flags([]))) - {"config", "detach"}


def test_a_file_becomes_a_spec_and_is_printed_again(spec_of, tmp_path):
    spec = spec_of(WHOLE)
    assert node_names(spec) == ["big", "node-2", "node-3"]
    assert [zone_of(spec, 1), zone_of(spec, 2)] == ["east", "local-a"]
    assert spec.publish == "8080:30080,0.0.0.0:5353:53/udp,2222:22"
    assert spec.token_auth_file == str(tmp_path / "tokens.csv")
    assert dict(spec.node_settings[0].capacity) == {"cpu": "500m", "example.com/gpu": "2"}
    assert spec.node_settings[0].on_machine("/data/a") == f"{tmp_path}/a"
    assert spec.node_settings[0].on_machine("/database") == ""
    assert ClusterSpec.from_json(json.loads(json.dumps(spec.to_json()))) == spec
    assert spec_of(yaml.safe_dump(document_of(spec))) == spec
    jsonschema.validate(document_of(spec), json_schema())
    with pytest.raises(jsonschema.ValidationError):
        jsonschema.validate(yaml.safe_load(HEAD + "  nodes: [{label: {}}]"), json_schema())


def test_flags_override_the_file(spec_of):
    spec = spec_of(WHOLE, nodes=1, control_planes=3, publish=["8080:30081", "9090:30090"])
    assert (node_names(spec), spec.control_planes, spec.fast) == (["big"], 3, True)
    assert spec.publish == "0.0.0.0:5353:53/udp,2222:22,8080:30081,9090:30090"


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ("  node: 3", ":4: spec.node: unknown field 'node': did you mean 'nodes'?"),
        (
            "  fast: true\n  nodes: [{taints: [a:Never]}]",
            ":5: spec.nodes[0].taints[0]: unknown eff",
        ),
        ("  nodes: [{labels: {a b: c}}]", "'a b' is not valid".replace("'", '"')),
        ("  nodes: [{labels: {version: 1.10}}]", "put it in quotes"),
        ("  nodes: [{capacity: {cpus: 4}}]", "did you mean 'cpu'?"),
        ("  nodes: [{capacity: {memory: 4GB}}]", ":4: spec.nodes[0].capacity.memory"),
        ("  nodes: [{name: node-2}, {}]", ":4: nodes: 'node-2' is the name of another"),
        ("  nodes: [{mounts: [{hostPath: gone, nodePath: /a}]}]", "gone, which does not exist"),
        ("  publish: [8080:70000]", ":4: spec.publish[0]: '8080:70000': ports are from 1 to"),
        ("  publish: [8080:1]\n  nodes: [{publish: 8080:2}]", ":4: publish: 127.0.0.1:8080 is pub"),
        ("  zones: 1\n  auditPolicyFile: none.yaml", ":5: auditPolicyFile "),
        ("  featureGates: {Warp: true}", ":4: featureGates: feature gate 'Warp' cannot be set"),
        ("  runtime: fake\n  publish: [8080]", ":5: publish 8080:8080: with --runtime fake"),
        ("  fast: true\nnodes: 3", ":5: nodes: it belongs below `spec`"),
        ("  fast: true\n---\na: b", ":6: this is a second document"),
    ],
)
def test_mistakes_are_refused_by_line_before_anything_starts(
    body, words, tmp_path, monkeypatch, capsys
):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    (tmp_path / "c.yaml").write_text(HEAD + body)
    runtime = [] if "runtime" in body else ["--runtime", "process"]
    assert main(["up", "--detach", "--config", str(tmp_path / "c.yaml"), *runtime]) in (1, 2)
    assert words in capsys.readouterr().err
    assert not (tmp_path / "home").exists()


def test_all_mistakes_come_at_once(spec_of):
    with pytest.raises(InvalidSpec) as caught:
        spec_of(
            "  fast: 3\n  zone: 1\n  nodes:\n  - mounts: [{hostPath: a, nodePath: b}]\n  - nme: a"
        )
    assert re.findall(r"c\.yaml:(\d+): ", str(caught.value)) == ["4", "5", "7", "8"]


def test_another_version_is_refused(spec_of):
    with pytest.raises(
        InvalidSpec, match=r":1: apiVersion: this k8slite cannot read 'k8slite.io/v2"
    ):
        spec_of(HEAD.replace("v1", "v2"))


@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM])
def test_a_taken_port_is_named_and_nothing_is_left(kind, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    with socket.socket(type=kind) as taken:
        taken.bind(("127.0.0.1", 0))
        port, udp = taken.getsockname()[1], "/udp" if kind == socket.SOCK_DGRAM else ""
        assert main(["up", "--runtime", "process", "--publish", f"{port}:30080{udp}"]) == 1
    assert f"127.0.0.1:{port}{udp} cannot be published: it is in use" in capsys.readouterr().err
    assert not (tmp_path / "home").exists()


def test_scenarios_and_fixtures_take_the_same_fields(spec_of, tmp_path):
    cluster = yaml.safe_load(WHOLE.replace("2222:22", "'2222:22'"))
    steps = {"cluster": cluster, "steps": [{"wait": "1s"}]}
    scenario = scenario_from({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": steps})
    planned = plan_cluster(scenario.cluster, str(tmp_path))
    assert attrs.evolve(planned, name="x", allow_egress="", test_process=0) == spec_of(WHOLE)
    assert scenario_from(mapping_of(scenario)) == scenario
    with pytest.raises(Invalid, match=r"spec\.cluster\.nodes: a simulation has no settings"):
        limits.check(scenario)
    assert not is_light({"config": tmp_path / "c.yaml"})
    assert not is_light({"metrics": True})
    assert is_light({"nodes": [{"labels": {"a": "b"}}]})


def test_a_changed_file_is_divided_into_what_can_change_and_what_cannot(spec_of):
    old = spec_of(WHOLE)
    changed = WHOLE.replace("fast: true", "zones: 2").replace("0.5", "2")
    wanted = spec_of(changed.replace("tier: db", "tier: web").replace("8080:30080, ", ""))
    assert unchangeable(old, wanted) == [("zones", 1, 2), ("fast", True, False)]
    new = with_changeable(old, wanted)
    assert (new.fast, new.node_name(1), new.publish) == (True, "big", wanted.publish)
    assert marks_of(new, 1)["labels"]["tier"] == "web"
    assert kubelets_to_restart(old, new) == [1]


@pytest.mark.parametrize("target", ["kind-worker", "host:kind-worker", "node-2"])
def test_a_fault_finds_a_node_by_name_or_number(target):
    nodes = (NodeSettings(), NodeSettings(name="kind-worker"))
    spec = ClusterSpec(runtime="oci", proxy="iptables", node_settings=nodes)
    snapshot = Snapshot(tuple(Process(c.name, c.role, c.node) for c in components(spec)))
    resolved = resolve(Partition(target=parse_target(target)), snapshot, random.Random(0))
    assert resolved.hit.nodes == ("kind-worker",)
    assert "--physdev-in node-2 --physdev-out host" in switch_rules({1: resolved}, spec)


def test_the_cloud_gives_labels_and_taints_once_and_takes_back_only_its_own():
    def patched(node, marks):
        patch = metadata_patch(node, VirtualMachine("id", (), "t", "z", "r", marks))
        if patch is None:
            return None
        metadata = {**node["metadata"]}
        for key in ("labels", "annotations"):
            merged = {**metadata.get(key, {}), **patch["metadata"].get(key, {})}
            metadata[key] = {name: value for name, value in merged.items() if value is not None}
        return {"metadata": metadata, "spec": {**node["spec"], **patch["spec"]}}

    ours, theirs = {"key": "a", "effect": "NoSchedule"}, {"key": "b", "effect": "NoExecute"}
    marks = {"labels": {"tier": "db"}, "taints": [ours]}
    taints = [ours, theirs, {"key": UNINITIALIZED, "effect": "NoSchedule"}]
    metadata = {"resourceVersion": "1", "labels": {"own": "1"}}
    node = patched({"metadata": metadata, "spec": {"taints": taints}}, marks)
    assert (node["metadata"]["labels"]["tier"], node["spec"]["taints"]) == ("db", [theirs, ours])
    assert patched({**node, "spec": {**node["spec"], "taints": []}}, marks) is None
    bare = patched(node, {})
    assert {"tier", "own"} & bare["metadata"]["labels"].keys() == {"own"}
    assert (bare["spec"]["taints"], patched(bare, {})) == ([theirs], None)


@pytest.mark.parametrize(
    "text",
    [
        "8080:80",
        "0.0.0.0:53:30053/udp",
        "[::1]:1-3:11-13",
        "8443:a/b:443",
        "7443:apiserver",
        "0:80",
    ],
)
def test_ports_are_written_as_they_are_read(text):
    assert str(parse_port(text)) == text


@pytest.mark.parametrize(
    "text", ["", "80:", "80:0", "1-3:1-2", "3-1", "80:80/sctp", "1.2.3.400:1:1", "1:apiserver/udp"]
)
def test_bad_ports_are_refused(text):
    with pytest.raises(ValueError, match=r"'.*'"):
        parse_port(text)


def test_ports_collide_by_address_and_protocol():
    check_distinct(parse_ports("80:1,80:2/udp,127.0.0.2:80:3,[::]:80:4"))
    with pytest.raises(ValueError, match="published twice"):
        check_distinct(parse_ports("70-90:70-90,0.0.0.0:80:2"))


def test_a_port_leads_to_the_ready_nodes_that_serve_it():
    def node(number, ready):
        addresses = [{"type": "InternalIP", "address": f"10.0.0.{number}"}]
        status = {"addresses": addresses, "conditions": [{"type": "Ready", "status": ready}]}
        return {"metadata": {"name": f"n{number}"}, "status": status}

    def service(name, kind, port, node_port, policy="Cluster"):
        ports = [{"port": port, "nodePort": node_port, "protocol": "TCP"}]
        spec = {"type": kind, "ports": ports, "externalTrafficPolicy": policy}
        return {"metadata": {"namespace": "a", "name": name, "creationTimestamp": ""}, "spec": spec}

    container = {"ports": [{"hostPort": 53, "protocol": "UDP"}]}
    of_slice = {"namespace": "a", "labels": {"kubernetes.io/service-name": "local"}}
    objects = Objects(
        [node(1, "True"), node(2, "True"), node(3, "Unknown")],
        [{"spec": {"nodeName": "n3", "containers": [container]}, "status": {"phase": "Running"}}],
        [
            service("local", "LoadBalancer", 443, 30443, "Local"),
            service("web", "NodePort", 80, 30080),
        ],
        [{"metadata": of_slice, "endpoints": [{"nodeName": "n2"}]}],
    )
    for text, wanted in {
        "1:53/udp": "10.0.0.3:53",
        "1:53": "10.0.0.1:53 10.0.0.2:53",
        "1:443": "10.0.0.2:30443",
        "1:30443": "10.0.0.2:30443",
        "1:80": "10.0.0.1:80 10.0.0.2:80",
        "1:a/web:80": "10.0.0.1:30080 10.0.0.2:30080",
        "1:a/gone:80": "",
    }.items():
        assert " ".join(map(str, destinations(parse_port(text), objects))) == wanted, text


@pytest.mark.parametrize("option", ["isolated_nodes", "fast", "realistic"])
def test_a_switch_that_is_stated_false_differs_from_an_unstated_switch(option, tmp_path):
    flag, key = f"--{option.replace('_', '-')}", KEYS[option]
    words = [], [flag], [f"{flag}=true"], [f"{flag}=false"]
    assert [getattr(parse_flags(each), option) for each in words] == [None, True, True, False]
    assert getattr(parse_flags([f"--no-{flag[2:]}"]), option) is False
    (tmp_path / "c.yaml").write_text(f"{HEAD}  {key}: false\n")
    for options in ({option: False}, {"config": tmp_path / "c.yaml"}):
        assert getattr(parse_options("x", options), option) is False


def test_a_saved_scenario_keeps_a_switch_that_is_stated_false():
    option, key = "isolated_nodes", "isolatedNodes"
    header = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "metadata": {"name": "x"}}
    steps = [{"wait": "1s"}]
    saved = mapping_of(scenario_from({**header, "spec": {"cluster": {key: False}, "steps": steps}}))
    assert scenario_from(saved).cluster.options[option] is False
    assert getattr(ClusterSpec.from_json({"name": "old"}), option) is False
