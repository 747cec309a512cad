"""A diagnosis names its workload, its fix names recorded objects, and its cause is declared."""

import ast
from pathlib import Path

from k8slite.lab import checkers, kits
from k8slite.lab.journal.service_records import ObjectSettings, PodSettings
from tests.k8slite.lab.kits.service.test_diagnoses import (
    DB,
    A,
    diagnoses,
    endpoints,
    evicted,
    gap,
    pod,
)


def deployment(pod_name, name, owner=""):
    spec = {"replicas": 1, "selector": {"matchLabels": {"app": name}}}
    return [
        PodSettings(0, pod_name, "ReplicaSet", owner_name=f"{name}-5d4c8b7f6"),
        ObjectSettings(79, "apps/v1", "Deployment", f"n/{name}", spec, owner),
    ]


def targets(diagnosis):
    return [(change.target.kind, change.target.key) for change in diagnosis.changes]


def test_two_workloads_with_the_same_flaw_each_get_their_own_fix():
    web = [*gap(30, 34), evicted(30, A), pod(34, A), *deployment(A, "web")]
    db = [pod(0, DB), evicted(55, DB), pod(55, DB, "unready"), *deployment(DB, "db")]
    db += [endpoints(t, *pods, service="n/db") for t, pods in ((0, [DB]), (55, []), (60, [DB]))]
    found = diagnoses([*web, *db], (30, 34), (55, 58), error="status 502")
    assert [diagnosis.key for diagnosis in found] == [("noBudget", "n/web"), ("noBudget", "n/db")]
    for diagnosis in found:
        name = diagnosis.workload
        assert targets(diagnosis) == [("Deployment", name), ("PodDisruptionBudget", name)]
    assert found[0].to_json()["changes"][0] == {
        "type": "field",
        "target": {"apiVersion": "apps/v1", "kind": "Deployment", "namespace": "n", "name": "web"},
        "container": None,
        "field": "spec.replicas",
        "present": 1,
        "new": 2,
    }


def test_a_fix_names_no_deployment_that_the_run_did_not_see():
    settings, _ = deployment(A, "web")
    (found,) = diagnoses([*gap(), evicted(30, A), settings], (30, 40))
    assert (found.changes, "Deployment" in found.fix) == ((), False)
    assert "two replicas" in found.fix


def test_a_fix_says_that_an_operator_manages_its_target():
    (found,) = diagnoses([*gap(), evicted(30, A), *deployment(A, "web", "Shop a")], (30, 40))
    assert "the Deployment n/web, which the Shop a manages" in found.fix


def test_no_checker_spells_out_a_cause_that_the_manual_would_lack():
    spelled = [
        f"{path.name}:{call.lineno}"
        for package in (checkers, kits)
        for path in Path(package.__file__).parent.rglob("*.py")
        if "Diagnosis(" in (text := path.read_text())
        for call in ast.walk(ast.parse(text))
        if isinstance(call, ast.Call) and getattr(call.func, "id", "") == "Diagnosis"
        if isinstance(call.args[0], ast.Constant | ast.JoinedStr)
    ]
    assert spelled == []
