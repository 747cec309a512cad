"""The service tests on simulated clusters: each mistake is named, and a good service passes."""

import io

import attrs
import pytest
import trio

from k8slite.cluster.settings.timings import FAST
from k8slite.lab.checkers import judge
from k8slite.lab.checkers.leniencies import EXPECTATIONS_HELPED
from k8slite.lab.journal import read_journal
from k8slite.lab.kits.service.suite.results import ServiceRow
from k8slite.lab.kits.service.suite.scenarios import Backends, Deployed, plan_tests
from k8slite.lab.scenario.format import scenario_from
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.worlds.simulation.world import simulate

pytestmark = [pytest.mark.slow, pytest.mark.long]

LABELS = {"app": "web"}
OWNED = {"ownerReferences": [{"controller": True, "kind": "ReplicaSet", "uid": "1"}]}
SLEEPS = {"lifecycle": {"preStop": {"sleep": {"seconds": 3}}}}
POD = PodInfo("default", "web", "node-1", obj={"metadata": OWNED, "spec": {"containers": [SLEEPS]}})
DEPLOYED = Deployed(
    own=Backends("default/web", "app=web", [POD]),
    zones={"node-1": "a", "node-2": "b"},
    timings=FAST,
)
ON_NODE = {"nodeSelector": {"kubernetes.io/hostname": "node-1"}}
IN_ZONE = {"nodeSelector": {"topology.kubernetes.io/zone": "local-a"}}


def manifests(replicas=2, available=None, **spec):
    def named(version, kind, **spec):
        return {"apiVersion": version, "kind": kind, "metadata": {"name": "web"}, "spec": spec}

    container = {"name": "c", "image": "x", **SLEEPS}
    container["readinessProbe"] = {
        "tcpSocket": {"port": 80},
        "initialDelaySeconds": 3,
        "periodSeconds": 1,
    }
    template = {"metadata": {"labels": LABELS}, "spec": {"containers": [container], **spec}}
    selector = {"matchLabels": LABELS}
    budget = named("policy/v1", "PodDisruptionBudget", selector=selector, minAvailable=available)
    return [
        named("v1", "Service", selector=LABELS, ports=[{"port": 80}]),
        named("apps/v1", "Deployment", replicas=replicas, selector=selector, template=template),
        *([] if available is None else [budget]),
    ]


def apart(key):
    terms = [{"topologyKey": key, "labelSelector": {"matchLabels": LABELS}}]
    return {
        "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    }


def run(kind, setup, *, ends_early=False):
    (test,) = plan_tests(DEPLOYED, {"service": "web", "rate": 5, "timeout": "1s"}, [kind])
    spec = {
        **test.spec,
        "setup": setup,
        "cluster": {"controlPlanes": 1, "nodes": 3, "zones": 2, "fast": True},
    }
    uncordoned = {
        "name": "uncordoned",
        "ref": "nodes",
        "jsonPath": ".spec.unschedulable",
        "equals": False,
    }
    spec["expect"] = [*spec["expect"], {"object": uncordoned}]
    file = io.BytesIO()
    scenario = scenario_from({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec})
    simulate(attrs.evolve(scenario, ends_early=ends_early), 0, file)
    verdict = judge(read_journal(file.getvalue().splitlines(keepends=True)))
    assert ends_early or verdict.check("uncordoned").result == "pass"
    return ServiceRow(test, verdict, verdict.result)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("kind", ["drain", "crash", "node", "zone", "rollout"])
def test_a_well_built_service_passes(kind):
    row = run(kind, manifests(available=1))
    assert (row.result, row.notes) == ("pass", [*row.test.caveats]), row.verdict.headline


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    ("kind", "mistake", "causes"),
    [
        ("node", ON_NODE, ["sameNode", "unschedulable"]),
        ("zone", IN_ZONE, ["sameZone", "unschedulable"]),
        ("drain", {"replicas": 1}, ["noBudget"]),
        ("drain", {}, ["noBudget"]),
        ("drain", {"replicas": 1, "available": 0}, ["weakBudget"]),
        ("drain", {"available": 2}, ["drainBlocked"]),
        ("crash", {"replicas": 1}, ["singleReplica"]),
        ("drain", {"available": 1, **ON_NODE}, ["drainBlocked", "unschedulable"]),
    ],
)
def test_a_mistake_fails_with_its_cause(kind, mistake, causes):
    row = run(kind, manifests(**mistake))
    assert (row.result, [each.cause for each in row.diagnoses]) == ("fail", causes), (
        row.verdict.headline
    )


@pytest.mark.parametrize(("mistake", "result"), [(ON_NODE, "fail"), ({}, "pass")])
def test_only_a_failed_test_ends_early_and_its_causes_stay(mistake, result, monkeypatch):
    async def run_here(function, *arguments):  # simulated time does not wait for a thread
        return function(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", run_here)
    whole = run("node", manifests(**mistake))
    early = run("node", manifests(**mistake), ends_early=True)
    assert (early.result, whole.result) == (result, result)
    assert [found.fix for found in early.diagnoses] == [found.fix for found in whole.diagnoses]
    assert (early.verdict.duration < whole.verdict.duration) == (result == "fail")


def test_one_replica_with_a_sleep_survives_a_rollout_that_waits_for_min_ready_seconds():
    setup = manifests(replicas=1)
    setup[1]["spec"]["minReadySeconds"] = 15
    row = run("rollout", setup)
    assert (row.result, [each.text for each in row.verdict.leniencies]) == (
        "pass",
        [EXPECTATIONS_HELPED],
    )
    assert "propagation delay: 2s" in row.finding


@pytest.mark.sampled(1)
@pytest.mark.parametrize("obstacle", ["cannot be scheduled", "exceeded quota"])
def test_a_rollout_that_cannot_progress_fails_before_its_timeout(obstacle):
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "q"}}
    setups = {
        "cannot be scheduled": manifests(replicas=3, **apart("kubernetes.io/hostname")),
        "exceeded quota": [*manifests(), {**quota, "spec": {"hard": {"pods": "2"}}}],
    }
    row = run("rollout", setups[obstacle])
    assert (row.result, obstacle in row.finding) == ("fail", True), row.finding
    assert row.verdict.duration < 60, "in simulated time"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("available", "result"), [(None, "fail"), (1, "pass")])
def test_only_a_budget_makes_a_drain_wait_for_a_slow_replacement(available, result):
    setup = manifests(available=available)
    (container,) = setup[1]["spec"]["template"]["spec"]["containers"]
    container["readinessProbe"]["initialDelaySeconds"] = 15
    assert run("drain", setup).result == result
