"""The journal tells serving containers from sidecars, and blocking budgets from others."""

from types import SimpleNamespace

import pytest

from k8slite.lab.journal import FaultStarted, JournalWriter, LogLine, Step
from k8slite.lab.journal import service_records as r
from k8slite.lab.journal.fault_records import CommandTimedOut
from k8slite.lab.runner.observers.availability import HEADLESS, SERVICE_NAME, AvailabilityObserver

APP = {"name": "app", "ports": [{"name": "http", "containerPort": 80}]}
PROBED = {"readinessProbe": {"httpGet": {"port": "http"}}}
SIDECAR = {
    "name": "proxy",
    "readinessProbe": {"httpGet": {"port": 15021}},
    "lifecycle": {"preStop": {"sleep": {"seconds": 5}}},
}


def pod(name, *containers, states=(), **metadata):
    owners = [{"controller": True, "kind": "ReplicaSet"}]
    metadata |= {"name": name, "namespace": "a", "uid": name, "labels": {"app": name}}
    statuses = [{"name": e["name"], "state": s} for e, s in zip(containers, states, strict=False)]
    return {
        "metadata": {**metadata, "ownerReferences": owners},
        "spec": {"nodeName": "node-1", "containers": list(containers)},
        "status": {"phase": "Running", "containerStatuses": statuses},
    }


class Cluster:
    def __init__(self, *pods):
        self.records, journal = [], JournalWriter(None, lambda: 0.0)
        journal.listeners.append(self.records.append)
        known = SimpleNamespace(pods={f"a/{each['metadata']['name']}": each for each in pods})
        self.observer = AvailabilityObserver(journal, known)

    def serve(self, ports=({"port": 80},), labels=(), **endpoint):
        labels = {SERVICE_NAME: "web", **dict.fromkeys(labels, "")}
        metadata = {"name": "web-x", "namespace": "a", "labels": labels}
        endpoints = [{"targetRef": {"name": "web"}, **endpoint}]
        self.observer.saw_slice(
            None, {"metadata": metadata, "ports": ports, "endpoints": endpoints}, False
        )
        *self.settings, endpoints = self.records
        self.records.clear()
        return endpoints


@pytest.mark.parametrize(
    ("containers", "unprobed"),
    [
        ([APP | PROBED], []),
        ([APP | PROBED, SIDECAR], []),
        ([APP, SIDECAR], ["a/web"]),
        ([{"name": "app"}, SIDECAR], ["a/web"]),
        ([{"name": "app", "startupProbe": {"tcpSocket": {"port": 81}}}], []),
    ],
)
def test_only_a_probe_of_the_serving_container_counts(containers, unprobed):
    assert Cluster(pod("web", *containers)).serve().unprobed == unprobed


@pytest.mark.parametrize(("labels", "ready"), [([], 0), ([HEADLESS], 1)])
def test_a_pod_without_the_named_port_is_no_endpoint(labels, ready):
    assert Cluster(pod("web", APP)).serve(None, labels).ready == ready


def test_a_sidecar_lends_a_terminating_server_neither_its_hook_nor_its_life():
    runs, ended = {"running": {}}, {"terminated": {"exitCode": 143}}
    old = pod("web", APP, SIDECAR, states=[runs, runs])
    new = pod("web", APP, SIDECAR, states=[ended, runs], deletionTimestamp="now")
    cluster = Cluster(old)
    cluster.serve()
    cluster.observer.saw_pod(old, new, False)
    assert cluster.records == [
        r.PodTerminating(0, "a/web", budgets=[]),
        r.PodStopped(0, "a/web", 143),
    ]


@pytest.mark.parametrize(
    ("conditions", "count"),
    [
        ({"ready": True, "serving": False}, 1),
        ({"ready": True, "serving": True, "terminating": True}, 1),
        ({"ready": False, "serving": False}, 0),
        ({"ready": True}, 0),
    ],
)
def test_an_endpoint_is_recorded_if_it_is_published_despite_its_pod(conditions, count):
    cluster = Cluster(pod("web", APP))
    cluster.serve(conditions=conditions)
    assert cluster.settings.count(r.UnreadyEndpoint(0, "a/web", "a/web")) == count


@pytest.mark.parametrize(("granted", "is_forced"), [(30, False), (1, True)])
def test_a_deletion_is_forced_if_it_shortens_the_grace_period(granted, is_forced):
    deleted = pod("web", APP, deletionTimestamp="now", deletionGracePeriodSeconds=granted)
    deleted["spec"]["terminationGracePeriodSeconds"] = 30
    cluster = Cluster()
    cluster.observer.saw_pod(pod("web", APP), deleted, False)
    assert cluster.records[0].forced == is_forced


def task(name):
    return FaultStarted(1, 0, "maintenance", "", ["a/web"], step={"maintenance": {"task": name}})


KUBECTL = Step(1, 9, "run kubectl drain node-1", "exit code 1", kind="run")
REFUSAL = LogLine(9, "command", "Cannot evict pod as it would violate the pod's disruption budget.")
OURS = Step(1, 9, "maintenance drain", "it cannot finish", kind="maintenance")


@pytest.mark.parametrize(
    ("records", "budgets"),
    [
        ([REFUSAL, KUBECTL._replace(text="run ./patch-node")], ["db", "web"]),
        ([CommandTimedOut(1, drains=True), KUBECTL], ["db", "web"]),
        ([CommandTimedOut(1), KUBECTL], []),
        ([LogLine(9, "command", "cannot delete Pods with local storage"), KUBECTL], []),
        ([task("drain"), OURS], ["web"]),
        ([task("upgrade"), OURS], []),
    ],
)
def test_a_budget_blocked_a_drain_only_if_the_drain_tried_to_evict_its_pod(records, budgets):
    cluster = Cluster(pod("db", APP), pod("web", APP))
    observer = cluster.observer
    observer.saw_node(
        None, {"metadata": {"name": "node-1"}, "spec": {"unschedulable": True}}, False
    )
    for name in ("db", "web"):
        spec = {"selector": {"matchLabels": {"app": name}}}
        observer.saw_budget(
            None, {"metadata": {"name": name, "namespace": "a"}, "spec": spec}, False
        )
    for record in records:
        observer.saw_record(record)
    assert [each.budget for each in cluster.records] == budgets
