"""A node lists a ReadWriteOnce volume from before its pod starts until its containers exit."""

import trio

from k8slite.api.helpers.volume_match import ATTACHED_TO
from k8slite.api.kinds import NODES, PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS
from k8slite.kubelet.runtime.fake import Life
from k8slite.kubelet.volumes.attached import AttachedVolumes
from tests.k8slite.kubelet.world import NODE, container, open_fake_node, pod


def add_writer(api):
    metadata = {"name": "pv", "annotations": {ATTACHED_TO: NODE}}
    api.add(PERSISTENT_VOLUMES, {"metadata": metadata, "spec": {"local": {"path": "/pv"}}})
    metadata = {"name": "data", "namespace": "default"}
    api.add(PERSISTENT_VOLUME_CLAIMS, {"metadata": metadata, "spec": {"volumeName": "pv"}})
    writer = container(volumeMounts=[{"name": "data", "mountPath": "/data"}])
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    api.add(PODS, pod(containers=[writer], volumes=[volume]))


def in_use(node):
    return node.api.read(NODES, NODE)["status"].get("volumesInUse")


async def test_a_force_deleted_pod_holds_its_volume_until_it_exits(autojump_clock):
    async with open_fake_node({"c": Life(stop_seconds=20)}) as (node, _):
        add_writer(node.api)
        await node.until(lambda: "running" in node.state())
        node.api.remove(PODS, "default/p")
        await trio.sleep(19)
        assert in_use(node) == ["kubernetes.io/local-volume/pv"]
        await trio.sleep(2)
        assert not in_use(node)


async def test_a_pod_waits_until_the_node_has_reported_its_volume(autojump_clock):
    async with open_fake_node() as (node, runtime):
        patch = node.api.patch

        async def slow_for_nodes(kind, *arguments, **options):
            await trio.sleep(10 if kind is NODES else 0)
            return await patch(kind, *arguments, **options)

        node.api.patch = slow_for_nodes
        add_writer(node.api)
        await trio.sleep(9)
        assert not await runtime.list_containers()
        await node.until(lambda: "running" in node.state())


async def test_a_restarted_kubelet_knows_the_volumes_in_use(tmp_path):
    first = AttachedVolumes(tmp_path)
    await first.hold("one", {"a", "b"})
    await first.hold("two", {"b"})
    second = AttachedVolumes(tmp_path)
    assert second.in_use() == ["a", "b"]
    await second.release("one")
    assert second.in_use() == AttachedVolumes(tmp_path).in_use() == ["b"]
