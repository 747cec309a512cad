"""The system pods of a cluster whose nodes have the role control-plane, as those of kind do."""

import os
import signal

import attrs
import pytest

from k8slite.cluster.nodes.system_pods import announce_pod, withdraw_stale_pods
from k8slite.cluster.settings.endpoint import CONTROL_PLANE
from k8slite.cluster.settings.node_settings import NodeSettings
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec, components
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.node.agent_records import read_records
from tests.k8slite.cluster.real import cluster
from tests.waiting import eventually

PLANE = {"etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"}
DESCRIPTION = """\
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
"""
PODS = "/api/v1/namespaces/kube-system/pods"


def shown(layout, spec):
    return [set(read_records(layout.node(spec.node_name(n)))) for n in spec.node_numbers]


def test_each_control_plane_is_shown_on_its_node_until_it_is_removed(tmp_path):
    layout, plain = Layout(tmp_path), ClusterSpec(nodes=3, runtime="process", proxy="userspace")
    for component in components(plain):
        announce_pod(layout, plain, component)
    assert shown(layout, plain) == [set()] * 3
    roles = {"a": {CONTROL_PLANE: ""}, "b": {}, "c": {CONTROL_PLANE: ""}}
    nodes = tuple(NodeSettings(name=name, labels=labels) for name, labels in roles.items())
    spec = attrs.evolve(plain, node_settings=nodes)
    for component in components(spec):
        announce_pod(layout, spec, component)
    assert shown(layout, spec) == [{*PLANE, "kindnet"}, {"kindnet"}, {*PLANE, "kindnet"}]
    withdraw_stale_pods(layout, attrs.evolve(spec, control_planes=1))
    assert shown(layout, spec) == [{*PLANE, "kindnet"}, {"kindnet"}, {"kindnet"}]


@pytest.mark.long
@pytest.mark.machine
@pytest.mark.slow
@pytest.mark.campaign
def test_the_pods_show_state_restarts_and_logs_of_the_real_processes(tmp_path):
    def state(name):
        status = made.get(f"{PODS}/{name}-system-control-plane")["status"]
        return [(each["ready"], each["restartCount"]) for each in status["containerStatuses"]]

    def labels():
        found = (each["metadata"]["labels"] for each in made.get(PODS)["items"])
        return {each.get("k8s-app") or each["component"] for each in found}

    (tmp_path / "kind.yaml").write_text(DESCRIPTION)
    with cluster(tmp_path / "home", "system") as made:
        made.must("up", "--detach", "--config", str(tmp_path / "kind.yaml"))
        assert eventually(lambda: labels() == {*PLANE, "kindnet", "kube-dns", "kube-proxy"})
        assert "ready component=raftkv-1" in made.text(f"{PODS}/etcd-system-control-plane/log")
        os.kill(made.row("scheduler-1")["pid"], signal.SIGKILL)
        assert eventually(lambda: state("kube-scheduler") == [(True, 1)])
        made.must("chaos", "kill", "scheduler-1", "--for", "inf")
        assert eventually(lambda: state("kube-scheduler") == [(False, 1)])
        assert state("kube-apiserver") == [(True, 0)]


def test_scraped_pods_move_when_their_node_is_removed(tmp_path):
    layout, spec = Layout(tmp_path), ClusterSpec(metrics=True)
    place = Place(port=6443, slot=0, first_port=20000)
    for component in components(spec):
        announce_pod(layout, spec, component, place)
    assert shown(layout, spec) == [{f"{name}-{n}" for name in PLANE for n in (1, 2, 3)}, set()]
    smaller = spec.with_nodes([2], control_planes=1)
    withdraw_stale_pods(layout, smaller)
    assert shown(layout, smaller) == [{f"{name}-1" for name in PLANE}]
    assert read_records(layout.node("node-2"))["etcd-1"]["address"] == "127.16.242.1"
