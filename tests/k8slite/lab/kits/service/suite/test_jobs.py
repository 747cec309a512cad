"""A Job that shares a Service's labels is reported if its pods would become endpoints."""

import pytest

from k8slite.lab.kits.service.suite.survey import job_behind
from k8slite.lab.objects.replacement import without_jobs
from k8slite.lab.objects.templates import Template
from k8slite.lab.targets.pods import PodInfo


def template(kind, app="web", **container):
    owner = {"kind": kind, "metadata": {"name": "migrate", "namespace": "a"}}
    return Template(owner, {"app": app}, {"containers": [container]}, 1)


@pytest.mark.parametrize(
    ("job", "target_port", "is_reported"),
    [
        (template("Job"), 80, True),
        (template("CronJob", ports=[{"name": "http"}]), "http", True),
        (template("Job"), "http", False),
        (template("Job", app="other"), 80, False),
        (template("Job", readinessProbe={}), 80, False),
    ],
)
def test_a_job_is_reported_only_if_it_would_take_requests(job, target_port, is_reported):
    spec = {"selector": {"app": "web"}, "ports": [{"targetPort": target_port}]}
    service = {"metadata": {"namespace": "a"}, "spec": spec}
    assert ("Job migrate" in job_behind(service, [template("Deployment"), job])) == is_reported
    assert job_behind(service, [job]) == ""


def pod_of(kind):
    owners = [{"controller": True, "kind": kind, "name": "web"}]
    return PodInfo("a", kind, obj={"metadata": {"ownerReferences": owners}})


def test_a_rollout_ignores_the_pods_of_jobs_unless_there_are_no_others():
    assert without_jobs([pod_of("Job"), pod_of("ReplicaSet")]) == [pod_of("ReplicaSet")]
    assert without_jobs([pod_of("Job")]) == [pod_of("Job")]
