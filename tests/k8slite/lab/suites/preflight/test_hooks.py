"""The output of `helm template` deploys as `helm install` would."""

import os
import random
import subprocess
from pathlib import Path

import pytest
import yaml

from k8slite.api import meta
from k8slite.lab.journal import JournalWriter
from k8slite.lab.kits.service.suite.suite import Suite
from k8slite.lab.objects.client import ObjectClient
from k8slite.lab.objects.hooks import installation_of
from k8slite.lab.objects.manifests import read_manifests
from k8slite.lab.objects.startup import list_all
from k8slite.lab.runner.setup import Setup, set_up
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.scenario.steps import Manifests
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.suites.shared.contract import SuiteTest
from k8slite.lab.suites.shared.output import save_tests
from k8slite.lab.workloads import NotReady
from k8slite.lab.worlds.simulation.world import ClusterConfig, SimWorld, run_cluster
from k8slite.testing import open_light
from tests.k8slite.lab.suites.preflight.samples import (
    LABELS,
    RBAC,
    SERVICE,
    deployment,
    named,
    reading,
)
from tests.k8slite.lab.suites.preflight.test_check import dry_run, write  # noqa: F401


def hook(obj, events, weight=0, policy="before-hook-creation"):
    annotations = {
        "helm.sh/hook": events,
        "helm.sh/hook-weight": str(weight),
        "helm.sh/hook-delete-policy": policy,
    }
    return {**obj, "metadata": {**obj["metadata"], "annotations": annotations}}


def job(name, labels=(), code=0, container=(), **spec):
    template = deployment(container=container, restartPolicy="Never")["spec"]["template"]
    life = {"fake.k8slite.io/run-seconds": "3", "fake.k8slite.io/exit-code": str(code)}
    template["metadata"] = {"labels": dict(labels), "annotations": life}
    return named("batch/v1", "Job", name, spec={"template": template, "backoffLimit": 0, **spec})


def install(*objects, existing=(), earlier=()):
    """Return the names of the objects after the setup from oldest to newest, and its error."""

    async def main(cluster):
        world = SimWorld(cluster)
        scenario = Scenario(setup=(Manifests(earlier), Manifests(objects)))
        error = ""
        async with world.open_api() as client:
            await ObjectClient(client).apply(existing)
            try:
                await set_up(scenario, world, ObjectClient(client), JournalWriter(None, float))
            except NotReady as raised:
                error = str(raised)
            found = await list_all(client, ["secrets", "deployments.apps", "jobs.batch"])
        found.sort(key=lambda obj: obj["metadata"]["creationTimestamp"])
        return [meta.name(obj) for obj in found if meta.namespace(obj) == "default"], error

    return run_cluster(0, main, ClusterConfig.like_up(control_planes=1, nodes=1)).result


@pytest.mark.long
@pytest.mark.slow
def test_each_hook_ends_before_the_next_object_is_created():
    secrets = [named("v1", "Secret", name, stringData={"a": "b"}) for name in ("db", "users")]
    found = install(
        deployment(),
        hook(job("test", code=1), "test"),
        hook(job("wipe"), "pre-delete"),
        hook(job("both"), "pre-install, post-install"),
        hook(job("a-second", container=reading("a")), "pre-install,pre-upgrade", 10),
        hook(job("b-first"), "pre-install", 9),
        hook(job("vanishes", ttlSecondsAfterFinished=0), "pre-install"),
        *(hook(secret, "pre-install", -1, "hook-succeeded") for secret in secrets),
        existing=secrets[1:],
    )
    assert found == (["users", "b-first", "a-second", "web", "both"], "")


@pytest.mark.long
@pytest.mark.slow
def test_a_failed_hook_ends_the_setup():
    names, error = install(deployment(), hook(job("migrate", code=1), "pre-install"))
    assert names == ["migrate"]
    assert "the pre-install hook job/migrate" in error
    assert "has failed" in error


@pytest.mark.long
@pytest.mark.slow
def test_a_hook_waits_until_the_earlier_sources_are_ready(monkeypatch):
    ready = []
    run_hooks = Setup._run_hooks

    async def note_readiness(setup, event, manifests):
        if manifests:
            ready.append(not await setup._objects.problem_of(setup._applied[0]))
        await run_hooks(setup, event, manifests)

    monkeypatch.setattr(Setup, "_run_hooks", note_readiness)
    _, error = install(hook(job("migrate"), "pre-install"), earlier=(deployment(),))
    assert (ready, error) == ([True], "")


@pytest.mark.long
@pytest.mark.slow
def test_a_hook_of_an_earlier_entry_is_replaced_and_runs_again():
    first = hook(job("migrate"), "pre-install")
    _, error = install(hook(job("migrate", code=1), "pre-install"), earlier=(first,))
    assert "job/migrate" in error.lower()


def test_a_skipped_hook_needs_nothing(dry_run):  # noqa: F811
    test = hook(job("test", container=reading("a")), "test")
    setup = dry_run(write(SERVICE, deployment(), test))
    assert setup["obstacles"] == []
    assert [skipped["name"] for skipped in setup["skipped"]] == ["default/test"]


def test_other_files_precede_a_chart_unless_they_override_it():
    chart = write(
        SERVICE, deployment(), hook(job("migrate"), "pre-install"), hook(job("t"), "test")
    )
    override = write(deployment(replicas=3), name="override.yaml")
    database = write(deployment("db"), name="db.yaml")
    files = [chart, override, database]
    suite = Suite(service="shop/web", load={}, kinds=[], files=files, namespace="shop")
    save_tests(suite.clusters, [SuiteTest("crash", "crash")], Path("saved"))
    stages = suite.clusters.deployment.stages
    assert list(read_scenario("saved/crash.yaml").setup) == stages
    names = [list(map(meta.name, stage.objects)) for stage in stages]
    assert names == [["shop", "db"], ["web", "web", "migrate"], ["web"]]


def budget(**spec):
    spec["selector"] = {"matchLabels": LABELS}
    return named("policy/v1", "PodDisruptionBudget", spec=spec)


BY_NAME = SERVICE | {"spec": {"selector": LABELS, "ports": [{"port": 80, "targetPort": "http"}]}}
MIGRATE = job("migrate", LABELS)
NIGHTLY = {"schedule": "@daily", "jobTemplate": {"spec": MIGRATE["spec"]}}


@pytest.mark.parametrize(
    ("objects", "words"),
    [
        ([SERVICE, MIGRATE], "Job default/migrate, which get its requests"),
        ([SERVICE, hook(MIGRATE, "pre-upgrade")], "Job default/migrate"),
        ([SERVICE, named("batch/v1", "CronJob", spec=NIGHTLY)], "CronJob default/web"),
        ([BY_NAME, MIGRATE, budget(maxUnavailable=1)], "block every drain"),
        ([BY_NAME, MIGRATE, budget(minAvailable=1)], "count as available"),
        ([BY_NAME, MIGRATE], ""),
        ([SERVICE, hook(MIGRATE, "test")], ""),
        ([SERVICE, job("migrate"), budget(maxUnavailable=1)], ""),
    ],
)
def test_a_selector_that_also_matches_a_job_gets_a_warning(dry_run, objects, words):  # noqa: F811
    pods = deployment(container={"ports": [{"name": "http", "containerPort": 8080}]})
    warnings = dry_run(write(pods, *objects))["warnings"]
    assert [words in warning for warning in warnings] == ([True] if words else [])


@pytest.mark.campaign
@pytest.mark.tool("helm")
def test_objects_are_created_in_the_same_order_as_by_helm(tmp_path):
    rng = random.Random(0)
    kinds = {"ConfigMap": "v1", "Secret": "v1", "ServiceAccount": "v1", "Role": f"{RBAC}/v1"}
    events = [
        *["pre-install", "Post-Install, pre-upgrade"] * 3,
        "test",
        "pre-delete",
        "pre-upgrade",
    ]
    objects = [
        hook(named(version, kind, f"x-{n}"), rng.choice(events), rng.choice([-5, 0, "x", 2, 10]))
        for kind, version in kinds.items()
        for n in range(20)
    ]
    write(named("v1", "Secret", "x-plain"), *objects, name="chart/templates/all.yaml")
    write({"apiVersion": "v2", "name": "chart", "version": "1.0.0"}, name="chart/Chart.yaml")
    with open_light() as cluster:
        shell = {**os.environ, "HOME": str(tmp_path), "KUBECONFIG": str(cluster.kubeconfig)}

        def run(*command):
            return subprocess.check_output(command, env=shell, text=True)

        rendered = read_manifests(run("helm", "template", "app", "chart"))
        run("helm", "install", "app", "chart")
        stored = yaml.safe_load(run("kubectl", "get", ",".join(kinds), "-o", "json"))["items"]
    stored.sort(key=lambda obj: int(obj["metadata"]["resourceVersion"]))
    release = installation_of(rendered[::-1])
    ours = [*release.pre_install, *release.resources, *release.post_install]
    helms = [(obj["kind"], meta.name(obj)) for obj in stored if meta.name(obj).startswith("x-")]
    assert [(obj["kind"], meta.name(obj)) for obj in ours] == helms
