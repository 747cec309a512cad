"""The work of all controllers and the scheduler grows with the cluster, not with its square.

A new controller is covered once `application` has an object that it handles.
"""

import zlib

import pytest
import trio

from k8slite.api.kinds import (
    ENDPOINT_SLICES,
    NAMESPACES,
    NODES,
    PODS,
    by_gvk,
)
from k8slite.api.meta import Obj, key
from k8slite.client.cache import ObjectCache
from k8slite.client.client import ClientConfig
from k8slite.controllers.context import ControllerTimings
from k8slite.controllers.manager import ControllerManagerConfig, run_controllers
from k8slite.scheduler.scheduler import SchedulerConfig, run_scheduling
from netsim.determinism import deterministic_run
from raftkv.base.host import Address
from tests.counted_work import counting_lines, superlinear
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.controllers import objects
from tests.k8slite.controllers.world import Cluster
from tests.k8slite.scheduler.objects import node

CLIENT = ClientConfig(endpoints=(Address("unused", 1),))
TIMINGS = ControllerTimings(node_monitor_grace=1e6, pod_gc_period=5, pod_gc_quarantine=1)
SMALL = 4
FACTOR = 3
SEED = 0
CPU = {
    "type": "Resource",
    "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 80}},
}


def application(number):
    """Yield one object of each kind that selects others or refers to them."""
    own = f"app-{number}"

    def make(api_version, kind, suffix="", **spec):
        metadata = {"name": own + suffix, "namespace": "n", "generation": 1}
        return {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}

    def workload(role, **spec):
        labels = {"a-release": "shop", "app": f"{own}-{role}"}  # one label is common to all
        pod_spec = {"containers": [{"name": "c", "image": "i"}], **spec}
        template = {"metadata": {"labels": labels}, "spec": pod_spec}
        return {"selector": {"matchLabels": labels}, "template": template}

    web = workload("web")
    apart = [{"labelSelector": web["selector"], "topologyKey": "kubernetes.io/hostname"}]
    rules = {"requiredDuringSchedulingIgnoredDuringExecution": apart}
    web["template"]["spec"]["affinity"] = {"podAntiAffinity": rules}
    yield make("apps/v1", "Deployment", **{**objects.deployment(replicas=2)["spec"], **web})
    selector = web["selector"]["matchLabels"]
    yield make("v1", "Service", **objects.service(selector=selector, clusterIP="None")["spec"])
    yield make("policy/v1", "PodDisruptionBudget", selector=web["selector"], maxUnavailable=1)
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": own}
    limits = {"minReplicas": 2, "maxReplicas": 2, "metrics": [CPU]}
    yield make("autoscaling/v2", "HorizontalPodAutoscaler", scaleTargetRef=target, **limits)
    storage = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    claim = {**storage, "resources": {"requests": {"storage": "1Gi"}}}
    claims = [{"metadata": {"name": "data"}, "spec": claim}]
    database = workload("db", nodeName="node-0")
    yield make("apps/v1", "StatefulSet", replicas=1, volumeClaimTemplates=claims, **database)
    reference = {"namespace": "n", "name": f"data-{own}-0"}
    volume = make("v1", "PersistentVolume", capacity={"storage": "1Gi"}, claimRef=reference)
    yield {**volume, "metadata": {"name": own}, "spec": {**volume["spec"], **storage}}
    yield make("batch/v1", "Job", parallelism=1, backoffLimit=6, **workload("job"))
    bare = workload("bare")["template"]
    pod = make("v1", "Pod", "-bare", **bare["spec"])
    yield {**pod, "metadata": {**pod["metadata"], **bare["metadata"]}}


class OrderedApi(FakeApi):
    """Answers lists in a fixed order of kinds, so that chance does not decide the work."""

    async def list(self, kind, *args, **kwargs):
        await trio.sleep(zlib.crc32(kind.resource.encode()) / 2**32 / 10)
        return await super().list(kind, *args, **kwargs)


class ScheduledCluster(Cluster):
    """A cluster whose pods wait for the real scheduler."""

    def _advance(self, pod: Obj, began):
        return super()._advance(pod, began) if pod["spec"].get("nodeName") else None

    def add_nodes(self, numbers):
        for number in numbers:
            own = f"node-{number}"
            obj = node(own, labels={"topology.kubernetes.io/zone": f"zone-{number % 3}"})
            obj["status"] |= objects.node(own)["status"]
            self.api.add(NODES, obj)

    async def lead(self, step=lambda: None, seconds=12):
        """Let new leaders take over, and then take a step."""
        manager = ControllerManagerConfig(client=CLIENT, identity="c", timings=TIMINGS)
        with trio.move_on_after(seconds):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.run_pods)
                nursery.start_soon(run_controllers, self.api, manager, self.host)
                scheduler = SchedulerConfig(client=CLIENT, identity="s")
                nursery.start_soon(run_scheduling, self.api, scheduler, self.host)
                await trio.sleep(1)
                step()

    def endpoints(self):
        slices = self.api.all(ENDPOINT_SLICES)
        found = [endpoint for one in slices for endpoint in one.get("endpoints") or ()]
        return [endpoint["nodeName"] for endpoint in found if endpoint["conditions"]["ready"]]


async def count_work(size):
    """Count the lines for creation, the loss of a zone and deletion, each after a takeover."""
    cluster = ScheduledCluster()
    api = cluster.api = OrderedApi()
    api.add(NAMESPACES, objects.namespace_obj("n"))
    # Up to 100 nodes, the scheduler scores all of them for each pod. So they grow only later.
    cluster.add_nodes(range(3))
    wanted = [obj for number in range(size) for obj in application(number)]

    def create():
        for obj in wanted:
            api.add(by_gvk(obj["apiVersion"], obj["kind"]), obj)

    def delete():
        for obj in wanted:
            kind = by_gvk(obj["apiVersion"], obj["kind"])
            if key(obj) in api.objects[kind]:
                api.remove(kind, key(obj))

    with counting_lines() as counts:
        await cluster.lead(create)
        assert len(cluster.endpoints()) == 2 * size
        assert "node-1" in cluster.endpoints()
        await cluster.lead(lambda: api.remove(NODES, "node-1"), 16)
        assert sorted(cluster.endpoints()) == ["node-0"] * size + ["node-2"] * size
        cluster.add_nodes(range(3, 3 * size))
        await cluster.lead(delete)
        assert not api.all(PODS)
    return counts


@pytest.mark.long
@pytest.mark.simulated
def test_no_function_of_a_controller_or_the_scheduler_grows_with_the_square():
    small = deterministic_run(SEED, count_work, SMALL)
    large = deterministic_run(SEED, count_work, SMALL * FACTOR)
    found = superlinear(small, large, FACTOR)
    assert not found, "\n".join(found)


def test_counting_names_a_function_that_scans_for_each_item():
    def count(size):
        cache = ObjectCache({"namespace": lambda obj: ["n"]})
        with counting_lines() as counts:
            for number in range(size):
                cache.apply("ADDED", {"metadata": {"name": f"p{number}"}})
                cache.by_index("namespace", "n")
        return counts

    found = superlinear(count(40), count(120), 3)
    assert found
    assert all(line.startswith("cache.py: ObjectCache.by_index") for line in found)
