"""On a machine without containers, only k8slite's own pods become plain processes."""

import copy
from argparse import Namespace
from pathlib import Path

import pytest
import yaml

from k8slite.cli import backup
from k8slite.cli.main import main
from k8slite.cli.output import CommandFailed
from k8slite.cluster.host import requirements
from k8slite.cluster.host.problem import Problem
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.grammar.fields import Invalid
from k8slite.lab.experiments.experiment import plan
from k8slite.lab.scenario.files import SHIPPED, read_scenario, scenario_in, shipped
from k8slite.lab.scenario.origin import is_shipped_only
from k8slite.lab.worlds.fixtures.objects import WaitFailed
from k8slite.testing import open_processes
from tests.waiting import eventually

FIX = "sudo apt-get install runc"
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "mine"},
    "spec": {"containers": [{"name": "c", "image": "busybox", "command": ["true"]}]},
}
SETTINGS = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}


@pytest.fixture(autouse=True)
def no_containers(monkeypatch, tmp_path):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    monkeypatch.setattr(requirements, "container_problem", lambda _: Problem("no runc", FIX))


def scenario(**spec):
    spec = {"steps": [{"wait": "1s"}], **spec}
    return scenario_in(Path(), {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})


def manifests(name):
    return list(yaml.safe_load_all((SHIPPED / "manifests" / f"{name}.yaml").read_text()))


def edited(name, kind, change):
    objects = copy.deepcopy(manifests(name))
    change(next(obj for obj in objects if obj["kind"] == kind))
    return objects


@pytest.mark.parametrize(
    ("spec", "runtime"),
    [
        ({"setup": ["shipped:web"]}, "process"),
        ({"setup": [*manifests("web"), SETTINGS]}, "process"),
        ({"setup": [POD], "cluster": {"runtime": "process", "allowEgress": True}}, "process"),
        ({"setup": [SETTINGS]}, "none"),
        ({"steps": [{"run": "kubectl get nodes"}]}, "none"),
    ],
)
def test_scenarios_that_need_no_containers_are_planned(spec, runtime):
    assert plan(scenario(**spec)).spec.runtime == runtime


def run_something_else(deployment):
    deployment["spec"]["template"]["spec"]["containers"][0]["command"] = ["true"]


@pytest.mark.parametrize(
    "spec",
    [
        {"setup": [POD]},
        {"steps": [{"repeat": {"times": 2, "steps": [{"apply": POD}]}}]},
        {"setup": edited("web", "Deployment", run_something_else)},
        {"setup": edited("patroni", "ConfigMap", lambda obj: obj.update(data={"a": "b"}))},
        {"setup": ["shipped:web", {"run": "helm install mine ."}]},
        {"setup": ["shipped:web"], "expect": [{"command": {"run": "./check"}}]},
        {"setup": ["shipped:web"], "cluster": {"runtime": "none"}},
    ],
)
def test_a_scenario_that_could_run_the_users_pods_is_refused(spec):
    with pytest.raises(Invalid, match=f"pods will not run.*{FIX}.*--set runtime=process"):
        plan(scenario(**spec))


def test_a_cluster_that_is_kept_never_runs_plain_processes_unasked():
    with pytest.raises(Invalid, match=FIX):
        plan(read_scenario("leader-kill"), keep=True)


def test_shipped_scenarios_count_as_ours_except_for_a_command_parameter():
    names = [name for name in shipped() if not is_shipped_only(read_scenario(name))]
    assert names == ["network-add-on"]


@pytest.mark.parametrize("suite", ["service web", "leader", "database"])
def test_a_suite_is_refused_before_its_setup_command_runs(suite, tmp_path, capsys):
    assert main(["chaos", *suite.split(), "--setup", f"touch {tmp_path}/ran"]) == 2
    said = capsys.readouterr().err
    assert FIX in said
    assert "--runtime process" in said
    assert not (tmp_path / "ran").exists()


def test_a_backup_with_containers_is_not_restored_as_processes(tmp_path):
    old, layout = ClusterSpec(runtime="oci", proxy="iptables"), Layout(tmp_path)
    with pytest.raises(CommandFailed, match=f"{FIX}.*--runtime none"):
        backup._runtime(Namespace(runtime=None, proxy=None), old, layout)
    choice, _ = backup._runtime(Namespace(runtime="none", proxy=None), old, layout)
    assert choice.runtime == "none"


@pytest.mark.slow
@pytest.mark.machine
def test_a_pod_waits_with_an_event_and_touches_nothing(tmp_path):
    pod = copy.deepcopy(POD)
    made = {"path": str(tmp_path / "made"), "type": "DirectoryOrCreate"}
    pod["spec"]["volumes"] = [{"name": "v", "hostPath": made}]
    pod["spec"]["containers"][0]["volumeMounts"] = [{"name": "v", "mountPath": "/v"}]
    with open_processes(store="memory", nodes=1, fast=True) as cluster:
        with pytest.raises(RuntimeError, match=FIX):
            cluster.apply(pod)
        cluster.request("POST", "/api/v1/namespaces/default/pods", pod)
        with pytest.raises(WaitFailed, match=FIX):
            cluster.wait_for("pod/mine", "Ready", timeout=600)
        assert eventually(lambda: "pods will not run" in str(cluster.list("events")))
        assert cluster.get("pod/mine")["status"]["phase"] == "Pending"
    assert not (tmp_path / "made").exists()
