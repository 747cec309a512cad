"""Events and conditions of controllers have the texts of kube-controller-manager."""

from __future__ import annotations

from datetime import UTC
from typing import Any

import pytest
import trio

from k8slite.api.kinds import (
    DEPLOYMENTS,
    EVENTS,
    HORIZONTAL_POD_AUTOSCALERS,
    JOBS,
    PODS,
    STATEFUL_SETS,
)
from k8slite.api.meta import Obj, get_condition
from k8slite.controllers.actions import Note
from k8slite.controllers.autoscaling.autoscale_words import failure_of, name_of
from k8slite.controllers.jobs.cronjob import plan
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.controllers.objects import meta_of
from tests.k8slite.controllers.test_autoscale import asking, autoscaler
from tests.k8slite.controllers.test_cron import NOW, cron_job
from tests.k8slite.controllers.test_jobs import job
from tests.k8slite.controllers.test_stateful import stateful_set
from tests.k8slite.controllers.world import open_cluster

CPU = {"type": "Utilization", "averageUtilization": 50}
EACH, ALL = {"type": "AverageValue", "averageValue": "5"}, {"type": "Value", "value": "5"}
QUEUE = {"name": "depth", "selector": {"matchLabels": {"queue": "work"}}}
SHOWN = (
    "&LabelSelector{MatchLabels:map[string]string{queue: work,},"
    "MatchExpressions:[]LabelSelectorRequirement{},}"
)
INGRESS = {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "front"}


def metric(kind: str, **source: Any) -> Obj:
    return {"type": kind, kind[0].lower() + kind[1:]: source}


@pytest.mark.parametrize(
    ("about", "name", "message", "summary"),
    [
        (
            metric("Resource", name="cpu", target=CPU),
            "cpu resource utilization (percentage of request)",
            "failed to get cpu utilization: unable to get metrics for resource cpu: NO",
            "failed to get cpu resource metric value: ",
        ),
        (
            metric("ContainerResource", name="cpu", container="c", target=EACH),
            "cpu resource",
            "failed to get cpu usage: unable to get metrics for resource cpu: NO",
            "failed to get cpu container metric value: ",
        ),
        (
            metric("Pods", metric={"name": "hits"}, target=EACH),
            "pods metric hits",
            "unable to get metric hits: NO",
            "failed to get pods metric value: ",
        ),
        (
            metric("Object", metric={"name": "hits"}, describedObject=INGRESS, target=ALL),
            "Ingress metric hits",
            "unable to get metric hits: Ingress on n front/NO",
            "failed to get object metric value: ",
        ),
        (
            metric("External", metric=QUEUE, target=EACH),
            f"external metric depth({SHOWN})",
            f"unable to get external metric n/depth/{SHOWN}: NO",
            "failed to get depth external metric value: failed to get depth external metric: ",
        ),
        (
            metric("External", metric={"name": "depth"}, target=ALL),
            "external metric depth(nil)",
            "unable to get external metric n/depth/nil: NO",
            "failed to get depth external metric value: failed to get external metric depth: ",
        ),
    ],
)
def test_a_metric_that_nobody_tells(about: Obj, name: str, message: str, summary: str) -> None:
    assert name_of(about) == name
    failure = failure_of(autoscaler(about), about, "NO", unread=True)
    assert failure == (f"FailedGet{about['type']}Metric", message, summary + message)


def told(api: FakeApi) -> list[tuple[str, str, str]]:
    return [(e["type"], e["reason"], e["message"]) for e in api.all(EVENTS)]


async def test_an_autoscaler_without_metrics(autojump_clock: trio.testing.MockClock) -> None:
    async with open_cluster("horizontal-pod-autoscaler-controller", pods=False) as cluster:
        api = cluster.api
        selector = {"matchLabels": {"app": "web"}}
        target = {"metadata": meta_of("web"), "spec": {"replicas": 1, "selector": selector}}
        api.add(DEPLOYMENTS, {**target, "status": {}})
        api.add(PODS, asking("p0"))
        api.add(HORIZONTAL_POD_AUTOSCALERS, autoscaler())
        await trio.sleep(10)
        why = (
            "failed to get cpu utilization: unable to get metrics for resource cpu: "
            "no metrics returned from resource metrics API"
        )
        first = f"failed to get cpu resource metric value: {why}"
        assert told(api) == [
            ("Warning", "FailedGetResourceMetric", why),
            (
                "Warning",
                "FailedComputeMetricsReplicas",
                f"invalid metrics (1 invalid out of 1), first error is: {first}",
            ),
        ]
        condition = get_condition(api.read(HORIZONTAL_POD_AUTOSCALERS, "n/web"), "ScalingActive")
        assert condition is not None
        assert condition["message"] == f"the HPA was unable to compute the replica count: {why}"


def test_what_a_cron_job_tells() -> None:
    [note] = plan(cron_job(timeZone="No/Where"), [], NOW, None).actions
    assert isinstance(note, Note)
    assert note.message == 'invalid timeZone: "No/Where": unknown time zone No/Where'
    lost = cron_job()
    lost["status"] = {"active": [{"kind": "Job", "name": "tick-1", "uid": "gone"}]}
    notes = [a for a in plan(lost, [], NOW, UTC).actions if isinstance(a, Note)]
    assert [(n.type, n.reason, n.message) for n in notes] == [
        ("Normal", "MissingJob", "Active job went missing: tick-1")
    ]


async def test_a_stateful_set_tells_of_claims_and_of_pods_that_ended(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_cluster("statefulset-controller") as cluster:
        claim = {"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"]}}
        cluster.api.add(STATEFUL_SETS, stateful_set(1, volumeClaimTemplates=[claim]))
        await trio.sleep(10)
        cluster.api.set_status(PODS, "n/db-0", phase="Failed")
        await trio.sleep(10)
        made = ("Normal", "SuccessfulCreate", "create Pod db-0 in StatefulSet db successful")
        assert told(cluster.api)[:4] == [
            (
                "Normal",
                "SuccessfulCreate",
                "create Claim data-db-0 Pod db-0 in StatefulSet db success",
            ),
            made,
            ("Warning", "RecreatingFailedPod", "StatefulSet n/db is recreating failed Pod db-0"),
            ("Normal", "SuccessfulDelete", "delete Pod db-0 in StatefulSet db successful"),
        ]


@pytest.mark.parametrize(("limit", "restarts", "ends"), [(3, 2, False), (3, 3, True), (0, 1, True)])
async def test_containers_that_start_again_count_towards_the_limit(
    limit: int, restarts: int, ends: bool, autojump_clock: trio.testing.MockClock
) -> None:
    """Restarts count towards the back-off limit, also those of init containers."""
    async with open_cluster("job-controller") as cluster:
        obj = job("nginx", backoffLimit=limit)
        obj["spec"]["template"]["spec"]["restartPolicy"] = "OnFailure"
        cluster.api.add(JOBS, obj)
        await trio.sleep(5)
        (pod,) = cluster.pods()
        counts = [{"name": "i", "restartCount": 1}], [{"name": "c", "restartCount": restarts - 1}]
        where = f"n/{pod['metadata']['name']}"
        cluster.api.set_status(
            PODS, where, initContainerStatuses=counts[0], containerStatuses=counts[1]
        )
        await trio.sleep(10)
        failed = get_condition(cluster.api.read(JOBS, "n/work"), "Failed")
        assert (failed is not None) == ends
        assert failed is None or failed["reason"] == "BackoffLimitExceeded"
