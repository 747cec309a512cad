"""Drains, rollouts and setups of workloads that an operator manages, on a simulated cluster."""

import copy

import pytest
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, NODES, PODS
from k8slite.lab.journal import JournalWriter
from k8slite.lab.objects.client import ManifestRefused, ObjectClient, kind_named
from k8slite.lab.objects.draining import drain
from k8slite.lab.objects.replacement import Replacer, restart_stamp
from k8slite.lab.objects.rolling import HASH, next_moves
from k8slite.lab.runner.setup import Setup
from k8slite.lab.scenario.steps import Manifests
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.apps import App
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.worlds.simulation.world import ClusterConfig, SimWorld, run_cluster
from raftkv.base.nursery import open_background
from tests.k8slite.lab.objects.test_client import DEFINITION
from tests.k8slite.lab.suites.preflight.samples import (
    SERVICE,
    administrator,
    deployment,
    named,
)

DEPLOYMENTS = KIND["deployments.apps"]
WEB = App(name="web", pods="default/app=web")
SLOW_START = {"readinessProbe": {"tcpSocket": {"port": 8080}, "initialDelaySeconds": 4}}
SIDECAR = {"name": "sidecar", "image": "busybox"}
WIDGET = named("example.com/v1", "Widget")


def on_cluster(work, nodes=1):
    async def main(cluster):
        world = SimWorld(cluster)
        async with world.open_api() as client:

            def setup_of(*objects):
                scenario = Scenario(setup=(Manifests(objects),))
                journal = JournalWriter(None, cluster.now)
                return Setup(scenario, world, ObjectClient(client), journal, is_for_suite=True)

            with trio.fail_after(100):
                await work(client, setup_of)

    run_cluster(0, main, ClusterConfig.like_up(control_planes=1, nodes=nodes))


async def deploy(setup):
    await setup.carry_out()
    await setup.finish()


async def pods_in(client):
    return [pod for pod in PodInfo.of((await client.list(PODS, "default")).items) if pod.is_active]


@pytest.mark.parametrize(
    ("replicas", "strategy", "released", "deleted"),
    [
        (1, {}, 1, 0),
        (4, {}, 1, 1),
        (4, {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 2}}, 0, 2),
        (4, {"rollingUpdate": {"maxSurge": "100%", "maxUnavailable": 0}}, 4, 0),
        (3, {"type": "Recreate"}, 0, 3),
    ],
)
def test_the_first_moves_follow_the_update_strategy(replicas, strategy, released, deleted):
    workload = deployment(replicas=replicas)
    workload["spec"]["strategy"] = {"type": "RollingUpdate", **strategy}
    names = [f"web-{number}" for number in range(replicas)]
    metadata = ({"name": n, "namespace": "x", "uid": n, "labels": {HASH: "a"}} for n in names)
    old = PodInfo.of({"metadata": m, "spec": {"nodeName": "node-1"}} for m in metadata)
    moves = next_moves(workload, old, names)
    assert (len(moves.release), len(moves.delete)) == (released, deleted)


@pytest.mark.slow
@pytest.mark.long
class TestOnASimulatedCluster:
    @pytest.mark.parametrize("is_cancelled", [False, True])
    def test_a_reverted_rollout_keeps_a_single_replica_available(self, is_cancelled):
        async def work(client, setup_of):
            await deploy(setup_of(deployment(replicas=1, container=SLOW_START)))
            (old,) = await pods_in(client)
            ready_counts, remarks = set(), []

            async def operate(scope):
                while True:
                    if restart_stamp(await client.get(DEPLOYMENTS, "web", "default")):
                        patch = {"spec": {"template": {"metadata": {"annotations": None}}}}
                        await client.patch(DEPLOYMENTS, "web", "default", patch)
                    pods = await pods_in(client)
                    ready_counts.add(sum(meta.condition_is(pod.obj, "Ready") for pod in pods))
                    if is_cancelled and any(HASH not in pod.labels for pod in pods):
                        scope.cancel()
                    await trio.sleep(0.3)

            async with open_background() as nursery:
                with trio.CancelScope() as scope:
                    nursery.start_soon(operate, scope)
                    replacer = Replacer(WEB, client, lambda pod: None, remarks.append)
                    await replacer.restart_all([old], "now", fails_fast=True)
                await trio.sleep(2)
            (pod,) = await pods_in(client)
            assert (pod.uid == old.uid) == is_cancelled
            assert meta.controller_of(pod.obj)
            assert 0 not in ready_counts
            assert "reverted the restart of Deployment web" in remarks[0]

        on_cluster(work)

    def test_a_drain_does_not_await_a_pod_while_another_waits_for_the_node(self):
        async def work(client, setup_of):
            pinned = deployment("db", 1, nodeSelector={"kubernetes.io/hostname": "node-1"})
            await client.patch(NODES, "node-2", None, {"spec": {"unschedulable": True}})
            await deploy(setup_of(pinned))
            await setup_of(
                deployment(replicas=1, readinessGates=[{"conditionType": "db"}])
            ).carry_out()
            await trio.sleep(3)
            await client.patch(NODES, "node-2", None, {"spec": {"unschedulable": None}})
            gone = []
            await drain(await pods_in(client), client, gone.append)
            assert len(gone) == 2
            await trio.sleep(3)
            assert [pod.node for pod in await pods_in(client)] == ["node-1", "node-2"]

        on_cluster(work, nodes=2)

    @pytest.mark.parametrize("comes", [True, False])
    def test_a_custom_resource_waits_for_the_crd_that_its_operator_creates(self, comes):
        async def work(client, setup_of):
            async def register():
                await trio.sleep(12)
                await ObjectClient(client).apply([DEFINITION] * comes)

            setup = setup_of(WIDGET, *administrator())
            async with open_background() as nursery:
                nursery.start_soon(register)
                await deploy(setup)
            assert setup.applier.unserved == [WIDGET] * (not comes)
            if comes:
                assert await client.get(await kind_named(client, "widgets"), "web", "default")

        on_cluster(work)

    def test_what_only_server_side_apply_refuses_is_applied_as_kubectl_would(self):
        typed = copy.deepcopy(DEFINITION)
        fields = {"spec": {"type": "object", "properties": {"size": {"type": "integer"}}}}
        schema = {"openAPIV3Schema": {"type": "object", "properties": fields}}
        typed["spec"]["versions"][0]["schema"] = schema
        twice = deployment(replicas=0, container={"env": [{"name": "A"}, {"name": "A"}]})
        exported = {**WIDGET, "metadata": {"name": "old", "uid": "1-2", "resourceVersion": "9"}}
        nameless = named("v1", "ServiceAccount", secrets=[{}])
        accepted = [{**WIDGET, "spec": {"size": None, "typo": None}}, exported, nameless, twice]

        async def work(client, setup_of):
            objects = ObjectClient(client)
            await objects.apply([typed, *accepted])
            added = [{"op": "add", "path": "/spec/template/spec/containers/-", "value": SIDECAR}]
            await client.patch(DEPLOYMENTS, "web", "default", added, type="json")
            (again,) = await objects.apply([twice])
            assert len(again["spec"]["template"]["spec"]["containers"]) == 2
            assert len(objects.created) == 1 + len(accepted)
            with pytest.raises(ManifestRefused, match="typo"):
                await objects.apply([{**WIDGET, "spec": {"typo": 1}}])

        on_cluster(work)

    def test_an_object_waits_for_a_webhook_whose_failure_would_be_ignored(self):
        rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"]}
        webhook = {
            "name": "hook.example.com",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "failurePolicy": "Ignore",
            "timeoutSeconds": 1,
            "clientConfig": {"service": {"namespace": "default", "name": "web", "port": 8080}},
            "rules": [{**rule, "resources": ["configmaps", "widgets", "pods"]}],
        }
        version = "admissionregistration.k8s.io/v1"
        configuration = named(version, "MutatingWebhookConfiguration", webhooks=[webhook])

        async def work(client, setup_of):
            early, late = named("v1", "ConfigMap", "early"), named("v1", "ConfigMap", "late")
            server = deployment(replicas=1, container=SLOW_START)
            setup = setup_of(DEFINITION, WIDGET, early, SERVICE, configuration, late, server)
            await deploy(setup)
            (pod,) = await pods_in(client)
            ready = meta.get_condition(pod.obj, "Ready")["lastTransitionTime"]
            stored = [await ObjectClient(client).named(obj) for obj in (early, late, WIDGET)]
            waited = [obj["metadata"]["creationTimestamp"] >= ready for obj in stored]
            assert waited == [False, True, True]

        on_cluster(work)
