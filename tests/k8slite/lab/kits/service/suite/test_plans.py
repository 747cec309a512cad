"""The service tests follow from the workload, and say what their PASS relies on."""

import attrs
import pytest

from k8slite.grammar.fields import Invalid
from k8slite.lab.kits.service.suite.results import ServiceRow
from k8slite.lab.kits.service.suite.scenarios import (
    HOSTNAME,
    ZONE,
    Backends,
    Demands,
    plan_tests,
    selected,
)
from k8slite.lab.objects.draining import unprotected
from k8slite.lab.suites.shared.contract import scenario_of
from k8slite.lab.targets.pods import PodInfo
from tests.k8slite.lab.kits.service.suite.test_simulated import (
    DEPLOYED,
    LABELS,
    OWNED,
    POD,
    SLEEPS,
    apart,
)

PROBE = {"periodSeconds": 10, "timeoutSeconds": 1, "failureThreshold": 3, "successThreshold": 1}
DATABASE = Backends("default/db", "app=db", [attrs.evolve(POD, name="db")])


def deployed(container=(), **spec):
    obj = {"metadata": OWNED, "spec": {"containers": [dict(container)], **spec}}
    pods = [PodInfo("default", f"web-{n}", f"node-{n}", LABELS, obj=obj) for n in (1, 2)]
    return attrs.evolve(
        DEPLOYED, own=Backends("default/web", "app=web", pods), dependencies=[DATABASE]
    )


def steps_of(test, kind):
    return [step[kind] for step in test.spec["steps"] if kind in step]


def spread(**changes):
    rule = {"topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    return {
        "topologySpreadConstraints": [rule | {"labelSelector": {"matchLabels": LABELS}} | changes]
    }


@pytest.mark.parametrize(
    ("spec", "lucky"),
    [
        ({}, ["node", "zone"]),
        (spread(), []),
        (apart(ZONE), []),
        (apart(HOSTNAME), ["zone"]),
        (spread(maxSkew=2), ["node", "zone"]),
        (spread(whenUnsatisfiable="ScheduleAnyway"), ["node", "zone"]),
        (spread(labelSelector=None), ["node", "zone"]),
    ],
)
def test_only_a_binding_rule_enforces_the_spread(spec, lucky):
    tests = plan_tests(deployed(**spec), {}, ["node", "zone"])
    assert [test.name for test in tests if test.caveats] == lucky


def gaps_of(test):
    scenario = scenario_of(test.name, test.spec | {"load": [{"http": {"service": "web"}}]})
    return [entry.reason for entry in scenario.expect if entry.kind == "untested"]


def budget_of(namespace="default", app="web", allowed=1):
    return {
        "metadata": {"name": "b", "namespace": namespace},
        "spec": {"selector": {"matchLabels": {"app": app}}},
        "status": {"disruptionsAllowed": allowed},
    }


@pytest.mark.parametrize(
    ("budget", "count"),
    [({}, 0), ({"allowed": 2}, 2), ({"app": "db"}, 2), ({"namespace": "other"}, 2)],
)
def test_only_a_budget_that_keeps_a_replica_protects_a_workload(budget, count):
    assert len(unprotected(deployed().own.pods, [budget_of(**budget)])) == count


@pytest.mark.parametrize(
    ("budget_in", "optional", "count"),
    [("data", [], 0), ("default", [], 1), ("default", ["data/db"], 0)],
)
def test_a_drain_that_spares_an_unprotected_dependency_cannot_pass(budget_in, optional, count):
    pods = [attrs.evolve(pod, namespace="data") for pod in deployed().own.pods]
    database = Backends("data/db", "app=web", pods)
    found = attrs.evolve(deployed(), dependencies=[database], neighbors=pods, keeps_data=True)
    found = attrs.evolve(found, budgets=[budget_of(budget_in)])
    (test,) = plan_tests(found, {}, ["drain"], Demands(optional=optional))
    assert ["spared data/db" in text for text in gaps_of(test)] == [True] * count


@pytest.mark.parametrize("kind", ["drain", "rollout"])
@pytest.mark.parametrize(
    ("container", "is_upstream", "is_delayed", "gaps"),
    [({}, False, True, 0), ({}, True, False, 1), (SLEEPS, False, False, 0)],
)
def test_a_proxy_learns_late_of_pods_without_a_sleep_or_the_test_cannot_pass(
    kind, container, is_upstream, is_delayed, gaps
):
    found = attrs.evolve(deployed(container), is_upstream=is_upstream)
    (test,) = plan_tests(found, {"via": "edge"}, [kind])
    assert steps_of(test, "maintenance")[0].get("delayEndpoints", False) == is_delayed
    assert len(gaps_of(test)) == gaps


@pytest.mark.parametrize(
    ("target", "least", "count"), [("web", None, 1), ("web", 1, 1), ("web", 2, 0), ("db", 1, 0)]
)
def test_no_test_passes_on_replicas_that_a_skipped_autoscaler_would_remove(target, least, count):
    metadata = {"name": "web", "namespace": "default"}
    workload = {"metadata": metadata, "spec": {"template": {"metadata": {"labels": LABELS}}}}
    spec = {"scaleTargetRef": {"name": target}, "minReplicaCount": least}
    scaler = {"kind": "ScaledObject", "metadata": metadata, "spec": spec}
    found = attrs.evolve(deployed(), workloads=[workload], skipped=[scaler])
    (test,) = plan_tests(found, {}, ["crash"])
    assert ["minReplicaCount" in text for text in gaps_of(test)] == [True] * count


def test_a_rollout_cannot_pass_if_a_job_would_take_requests():
    (test,) = plan_tests(attrs.evolve(deployed(), job_problem="a Job"), {}, ["rollout"])
    assert gaps_of(test) == ["a Job"]


@pytest.mark.parametrize(("probe", "count"), [("livenessProbe", 1), ("readinessProbe", 0)])
def test_an_outage_that_is_too_short_for_a_liveness_probe_cannot_pass(probe, count):
    (test,) = plan_tests(deployed({probe: PROBE | {"failureThreshold": 99}}), {}, ["dependency"])
    assert len(gaps_of(test)) == count


def test_a_test_that_would_repeat_another_is_skipped():
    twice = [DATABASE, attrs.evolve(DATABASE, service="default/db-headless")]
    found = attrs.evolve(deployed(**apart(HOSTNAME)), lone_node="node-1", dependencies=twice)
    tests = list(plan_tests(found, {}, ["node", "zone", "dependency"]))
    assert [test.name for test in tests if test.spec] == ["node", "dependency-db"]
    assert "one zone" in tests[0].caveats[0]
    assert next(plan_tests(found, {}, ["zone"])).spec


def test_the_time_limit_covers_the_grace_period_and_min_ready_seconds():
    slow = deployed(terminationGracePeriodSeconds=180)
    slow = attrs.evolve(slow, workloads=[{"spec": {"minReadySeconds": 60}}])
    (test,) = plan_tests(slow, {}, ["rollout"])
    assert steps_of(test, "maintenance")[0]["timeout"] == "10m"


@pytest.mark.parametrize(("container", "rate", "rounds"), [({}, 20, 1), ({}, 5, 3), (SLEEPS, 5, 1)])
def test_a_slow_load_gets_more_chances_to_meet_a_terminating_pod(container, rate, rounds):
    (test,) = plan_tests(deployed(container), {"rate": rate}, ["drain"])
    assert len(steps_of(test, "maintenance")) == rounds


@pytest.mark.parametrize("probe", ["readinessProbe", "livenessProbe"])
def test_an_outage_outlasts_the_probes(probe):
    (test,) = plan_tests(deployed({probe: PROBE}), {}, ["dependency"])
    assert steps_of(test, "kill")[0]["for"] == "37s"


@pytest.mark.parametrize("optional", [[], ["default/db"]])
def test_a_dependency_is_deleted_while_silent_and_may_be_optional(optional):
    (test,) = plan_tests(deployed(), {}, ["dependency"], Demands(optional=optional))
    kinds = [kind for step in test.spec["steps"] for kind in step if kind != "wait"]
    assert kinds == ["kill", "partition", "maintenance", "heal"]
    assert steps_of(test, "partition")[0]["peers"] == "pods:*/", "its kubelet still reaches it"
    assert any("errors" in check for check in test.spec["expect"]) == bool(optional)


@pytest.mark.parametrize("is_users", [False, True])
def test_a_drain_evicts_the_dependencies_or_says_that_it_spared_them(is_users):
    found = attrs.evolve(deployed(), neighbors=DATABASE.pods, keeps_data=is_users)
    (test,) = plan_tests(found, {}, ["drain"])
    assert steps_of(test, "maintenance")[0].get("appOnly", False) == is_users
    assert steps_of(test, "maintenance")[0].get("wholeCluster", False) != is_users
    assert any("including those of default/db" in text for text in test.caveats) == is_users


@pytest.mark.parametrize(
    ("events", "words"),
    [("", ""), ("pre-install,pre-upgrade", "recreates it"), ("post-install", "unchanged")],
)
def test_a_workload_that_helm_would_not_roll_gets_no_plain_pass(events, words):
    workload = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "annotations": {"helm.sh/hook": events}},
        "spec": {"template": {"metadata": {"labels": LABELS}, "spec": {"containers": []}}},
    }
    (test,) = plan_tests(attrs.evolve(deployed(), workloads=[workload]), {}, ["rollout"])
    told = gaps_of(test) if "pre-upgrade" in events else test.caveats
    assert [words in text for text in told] == [True] * bool(words)


@pytest.mark.parametrize(
    ("words", "names"),
    [
        (["rollout-db"], ["rollout-db"]),
        (["dependency-db"], ["dependency-db"]),
        (["rollout"], ["rollout", "rollout-db"]),
        (["dependency"], ["dependency-db", "rollout-db"]),
    ],
)
def test_only_selects_a_test_by_the_name_that_the_results_print(words, names):
    found = attrs.evolve(deployed(), rolled={"default/db": ""})
    tests = list(plan_tests(found, {}, list(map(ServiceRow.kind_of, words))))
    assert [test.name for test in selected(tests, words)] == names
    with pytest.raises(Invalid, match="rollout-cache"):
        selected(tests, ["rollout-cache"])


def test_a_drain_spares_the_proxy_and_says_so():
    proxy = attrs.evolve(DATABASE, service="default/edge")
    found = attrs.evolve(deployed(), proxy=proxy, neighbors=proxy.pods)
    (test,) = plan_tests(found, {"service": "web"}, ["drain"])
    assert (
        scenario_of("drain", test.spec)
        .steps[1]
        .spare.matches(attrs.evolve(proxy.pods[0], labels={"app": "db"}))
    )
    assert any("--depends-on default/edge" in text for text in test.caveats)


def test_a_drain_says_that_it_spared_a_dependencys_bare_pod():
    bare = Backends("default/db", "app=db", [attrs.evolve(POD, name="db", obj={"metadata": {}})])
    (test,) = plan_tests(attrs.evolve(deployed(), dependencies=[bare]), {}, ["drain"])
    assert any("spared a pod of default/db" in text for text in gaps_of(test))


@pytest.mark.parametrize(("events", "notes"), [("pre-install", 0), ("pre-install,pre-upgrade", 1)])
def test_a_rollout_says_that_helm_would_recreate_a_dependency(events, notes):
    database = attrs.evolve(DATABASE, pods=[attrs.evolve(POD, labels={"app": "db"})])
    hook = {
        "kind": "StatefulSet",
        "metadata": {"name": "db", "annotations": {"helm.sh/hook": events}},
        "spec": {"template": {"metadata": {"labels": {"app": "db"}}}},
    }
    found = attrs.evolve(deployed(), dependencies=[database], hooks=[hook])
    (test,) = plan_tests(found, {}, ["rollout"])
    assert sum("StatefulSet db is a Helm hook" in text for text in gaps_of(test)) == notes
