"""`--realistic`: how it is asked for, and what pods see in a real cluster."""

import json
import subprocess
from pathlib import Path

import pytest

from k8slite.cli.command import parser
from k8slite.cluster.options.reading import new_spec, parse_options
from k8slite.cluster.settings.spec import ClusterSpec, InvalidSpec
from k8slite.cluster.settings.timings import REALISTIC
from k8slite.controllers.storage.volume_provisioner import STANDARD, ZONE, volume_for
from k8slite.experiments import Invalid
from k8slite.lab.scenario.values import Scenario, WantedCluster
from k8slite.lab.worlds.light.cluster import is_light
from k8slite.lab.worlds.processes.clusters import check
from tests.k8slite.cluster.real import cluster
from tests.waiting import eventually

EXAMPLES = Path(__file__).parents[3] / "examples"


def test_realistic_replaces_the_fast_default_of_tests(tmp_path):
    options = {"fast": True, "realistic": True, "runtime": "fake"}
    spec, _ = new_spec(parse_options("a", options), tmp_path)
    assert (spec.fast, ClusterSpec.from_json(spec.to_json()).timings) == (False, REALISTIC)
    assert not is_light(options)


@pytest.mark.parametrize("command", ["run", "search"])
def test_the_flag_is_a_setting_of_the_scenario(command):
    parsed = parser().parse_args(["chaos", command, "a.yaml", "--set", "nodes=1", "--realistic"])
    assert dict(parsed.set) == {"nodes": "1", "realistic": "true"}


def test_a_store_without_members_is_refused():
    with pytest.raises(InvalidSpec, match="its own store member"):
        ClusterSpec(realistic=True, store="memory", control_planes=1)


@pytest.mark.parametrize("option", ["realistic", "upstream"])
def test_a_scenario_does_not_run_on_a_kinder_cluster_than_it_asks_for(option):
    with pytest.raises(Invalid, match=f"is not {option}"):
        check(Scenario(cluster=WantedCluster(**{option: True})), ClusterSpec())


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
        made.must("up", "--detach", "--realistic", "--nodes", "1")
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
