"""The two kinds of cluster: how one is chosen, and what pods see in a realistic cluster."""

import json
import re
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from k8slite.apiserver.config import ApiserverConfig, EtcdConfig, StoreConfig
from k8slite.cli.command import parser
from k8slite.cluster.changes.configuring import unchangeable
from k8slite.cluster.components import tuning
from k8slite.cluster.options.description import document_of
from k8slite.cluster.options.reading import new_spec, parse_options
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec
from k8slite.cluster.settings.timings import FAST, REALISTIC
from k8slite.controllers.storage.volume_provisioner import STANDARD, ZONE, volume_for
from k8slite.experiments import Invalid
from k8slite.lab.scenario.files import scenario_in, shipped
from k8slite.lab.scenario.format import mapping_of
from k8slite.lab.scenario.values import Scenario, WantedCluster
from k8slite.lab.worlds.processes.clusters import check_options
from k8slite.lab.worlds.simulation.config import ClusterConfig
from k8slite.lab.worlds.simulation.limits import config_of
from k8slite.testing.plugin import _given_options
from tests.k8slite.cluster.real import cluster
from tests.waiting import eventually

EXAMPLES = Path(__file__).parents[3] / "examples"


def spec_with(options, directory, before=None):
    return new_spec(parse_options("a", {"runtime": "fake", **options}), directory, before)[0]


def config(**spec):
    return {"apiVersion": "k8slite.io/v1", "kind": "Cluster", "spec": spec}


def scenario_with(cluster, *flags):
    settings = dict(parser().parse_args(["chaos", "run", "a.yaml", *flags]).set or ())
    document = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": {"cluster": cluster}}
    return scenario_in(Path(), document, settings=settings)


@pytest.mark.parametrize(
    ("options", "kind"),
    [
        ({}, "realistic"),
        ({"realistic": True}, "realistic"),
        ({"fast": False}, "realistic"),
        ({"fast": True}, "fast"),
        ({"realistic": False}, "fast"),
        ({"fast": True, "realistic": False}, "fast"),
    ],
)
def test_both_keys_make_one_choice_everywhere(options, kind, tmp_path):
    timings = {"realistic": REALISTIC, "fast": FAST}[kind]
    other = {"realistic": "fast", "fast": "realistic"}[kind]
    for given in (options, {"config": config(**options)}):
        spec = spec_with(given, tmp_path)
        assert ClusterSpec.from_json(spec.to_json()).timings == timings
        assert document_of(spec)["spec"].keys() & {kind, other} == {kind}
    assert spec_with({"config": config(**options), other: True}, tmp_path).kind == other
    assert ClusterConfig.like_up(**options).timings == timings
    scenario = scenario_with(options)
    assert config_of(scenario.cluster).timings == timings
    assert mapping_of(scenario)["spec"]["cluster"] == {kind: True}
    assert mapping_of(scenario_with(options, f"--{other}"))["spec"]["cluster"] == {other: True}


@pytest.mark.parametrize("other", [{"realistic": True}, {"upstream": True}])
def test_asking_for_both_kinds_is_refused_except_in_a_scenario(other, tmp_path):
    for given in ({"fast": True, **other}, {"config": config(fast=True, **other)}):
        with pytest.raises(InvalidSpec, match="realistic"):
            spec_with(given, tmp_path)
    assert not scenario_with({"fast": True, **other}).cluster.fast


def test_the_fast_flag_is_refused_for_an_upstream_scenario():
    with pytest.raises(Invalid, match="--upstream needs a realistic cluster"):
        scenario_with({"upstream": True}, "--fast")


@pytest.mark.parametrize("fast", [False, True])
def test_an_existing_cluster_keeps_its_kind_unless_the_file_names_one(fast, tmp_path):
    before = spec_with({"fast": fast}, tmp_path)
    assert spec_with({"config": config()}, tmp_path, before).fast is fast
    changed = spec_with({"config": config(realistic=fast)}, tmp_path, before)
    assert unchangeable(before, changed) == [("fast", fast, not fast)]


def test_simulations_of_the_python_api_are_realistic():
    assert ClusterConfig().timings == REALISTIC


def test_only_a_scenario_that_waits_for_an_eviction_ships_as_fast():
    files = [*shipped().values(), *EXAMPLES.rglob("*.yaml")]
    fast = [file.stem for file in files if re.search(r"\bfast: true", file.read_text())]
    assert fast == ["node-loss"]


@pytest.mark.parametrize("command", ["run", "search"])
def test_the_flag_is_a_setting_of_the_scenario(command):
    parsed = parser().parse_args(["chaos", command, "a.yaml", "--set", "nodes=1", "--realistic"])
    assert dict(parsed.set) == {"nodes": "1", "realistic": "true"}


@pytest.mark.parametrize("store", [StoreConfig(), EtcdConfig(endpoints=())])
def test_api_servers_hold_no_requests_whatever_their_store(store):
    timings = ClusterSpec(store="memory", control_planes=1).timings
    assert not tuning.apiserver(ApiserverConfig(store=store), timings).holds_requests


def test_only_a_restart_of_an_api_server_is_slow():
    configs = (tuning.apiserver(ApiserverConfig(), REALISTIC, is_restart=r) for r in (False, True))
    assert [config.start_seconds for config in configs] == [0, 8]


@pytest.mark.parametrize("option", ["realistic", "upstream"])
def test_a_scenario_does_not_run_on_a_kinder_cluster_than_it_asks_for(option):
    with pytest.raises(Invalid, match=f"lacks --{option}"):
        check_options(
            Scenario(cluster=WantedCluster(**{option: True})),
            ClusterSpec(fast=True),
            Place(port=6443, slot=0, first_port=20000),
        )


@pytest.mark.parametrize(("mode", "is_pinned"), [("ReadWriteOnce", True), ("ReadWriteMany", False)])
def test_a_zonal_volume_stays_in_its_zone_unless_it_is_shared(mode, is_pinned):
    wanted = {"accessModes": [mode], "resources": {"requests": {"storage": "1Mi"}}}
    claim = {"metadata": {"name": "c", "namespace": "n", "uid": "1"}, "spec": wanted}
    node = {"metadata": {"name": "node-2", "labels": {ZONE: "local-b"}}}
    volume = volume_for(claim, {**STANDARD, "parameters": {"zonal": "true"}}, node, {})
    term = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": ["local-b"]}]}
    expected = {"required": {"nodeSelectorTerms": [term]}} if is_pinned else None
    assert volume["spec"].get("nodeAffinity") == expected


def kubectl(made, *words):
    command = ["kubectl", "--kubeconfig", made.layout.kubeconfig, *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=150)
    return done.stdout + done.stderr


@pytest.mark.long
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.tool("kubectl")
def test_pods_see_each_control_plane_as_a_machine(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("home"), "realistic") as made:
        made.must("up", "--detach", "--nodes", "1")
        place = made.layout.read()[1]
        eventually(lambda: "pod/counter" in kubectl(made, "apply", "-f", EXAMPLES / "volume.yaml"))
        kubectl(made, "wait", "--for=condition=Ready", "pod/counter", "--timeout=2m")
        assert ZONE in json.dumps(made.get("/api/v1/persistentvolumes"))

        def connect(number):
            host, port = place.apiserver_for_pods(number)
            script = f"nc -w 2 {host} {port} </dev/null && echo connected"
            server = f"--server=https://{place.apiserver(1)}"
            return kubectl(made, server, "exec", "counter", "--", "sh", "-c", script)

        made.must("chaos", "kill", "apiserver-2", "--for", "inf")
        made.must("chaos", "partition", "apiserver-3")
        assert "connected" in connect(1)
        assert "refused" in connect(2)
        assert "timed out" in connect(3)
        eventually(lambda: made.row("apiserver-3")["probe"].get("withheld"))
        made.must("chaos", "heal")
        made.must("wait", "--timeout", "2m")
        assert "connected" in connect(3)

        def backs_off():
            made.run("chaos", "kill", "pod:default/counter")
            return "BackOff" in kubectl(made, "get", "events")

        eventually(backs_off)


@pytest.mark.parametrize(("of_run", "is_fast"), [("", True), ("--realistic", False)])
def test_the_kind_of_a_pytest_run_replaces_that_of_the_project(of_run, is_fast):
    given = SimpleNamespace(getini=lambda _: "--fast --nodes 3", getoption=lambda _: of_run)
    arguments = parse_options("a", _given_options(given))
    assert (bool(arguments.fast), arguments.nodes) == (is_fast, 3)
