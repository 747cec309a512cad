"""In a realistic cluster, a built-in ReadWriteOnce volume is on one node at a time."""

import attrs
import pytest
import trio

from k8slite.api import meta
from k8slite.api.helpers.volume_match import ATTACHED_TO
from k8slite.api.kinds import NODES, PODS
from k8slite.controllers.storage.local_attacher import run_local_attacher
from k8slite.controllers.storage.volume_attachments import FORCE_SECONDS, OUT_OF_SERVICE
from k8slite.kubelet.volumes.attached import AttachedVolumes
from tests.safety.test_volumes import BOUND, VOLUMES, user, volume
from tests.safety.test_volumes_data import OURS

UNIQUE = "kubernetes.io/local-volume/pv"


async def contend(api, ready="True", taints=(), mode="ReadWriteOnce", is_realistic=True):
    api.context = attrs.evolve(api.context, zonal_volumes=is_realistic)
    status = {"conditions": [{"type": "Ready", "status": ready}], "volumesInUse": [UNIQUE]}
    api.add(NODES, {"metadata": {"name": "a"}, "spec": {"taints": [*taints]}, "status": status})
    api.add(VOLUMES, volume(notes=OURS, claimRef=BOUND, accessModes=[mode]))
    api.add(PODS, user("old", node="a"))
    await api.start(run_local_attacher)
    api.add(PODS, user("new", node="b"))
    await api.settle()


async def holder(api):
    await api.settle()
    return meta.annotations(api.read(VOLUMES, "pv")).get(ATTACHED_TO)


@pytest.mark.parametrize("ready", ["True", "Unknown"])
@pytest.mark.parametrize(("in_use", "taints"), [([], []), ([UNIQUE], [{"key": OUT_OF_SERVICE}])])
async def test_the_second_node_waits_until_the_first_pod_is_gone(
    api, ready, in_use, taints, autojump_clock
):
    await contend(api, ready, taints)
    api.set_status(NODES, "a", volumesInUse=in_use)
    assert (await holder(api), api.reasons()) == ("a", {"FailedAttachVolume"})
    api.remove(PODS, "n/old")
    assert await holder(api) == "b"


async def test_a_lost_node_keeps_the_volume_for_six_minutes_without_a_pod(api, autojump_clock):
    await contend(api, ready="Unknown")
    await trio.sleep(FORCE_SECONDS)
    api.remove(PODS, "n/old")
    await trio.sleep(FORCE_SECONDS - 8)
    assert [await holder(api), await holder(api)] == ["a", "b"]


async def test_a_forced_deletion_frees_the_volume_only_after_the_unmount(api, autojump_clock):
    await contend(api, taints=[{"key": "other"}])
    api.remove(PODS, "n/old")
    await trio.sleep(2 * FORCE_SECONDS)
    assert await holder(api) == "a"
    api.set_status(NODES, "a", volumesInUse=[f"{UNIQUE}-2"])
    assert await holder(api) == "b"


async def test_a_deleted_node_frees_the_volume(api, autojump_clock):
    await contend(api)
    api.remove(PODS, "n/old")
    assert await holder(api) == "a"
    api.remove(NODES, "a")
    assert await holder(api) == "b"


async def test_the_six_minutes_restart_when_the_node_gets_another_pod(api, autojump_clock):
    await contend(api, ready="Unknown")
    api.remove(PODS, "n/old")
    await api.settle()
    api.add(PODS, user("again", node="a"))
    await trio.sleep(FORCE_SECONDS)
    api.remove(PODS, "n/again")
    assert await holder(api) == "a"


@pytest.mark.parametrize("options", [{"mode": "ReadWriteMany"}, {"is_realistic": False}])
async def test_other_volumes_are_shared(api, options, autojump_clock):
    await contend(api, **options)
    assert (await holder(api), api.reasons()) == (None, set())


async def test_a_default_cluster_detaches_a_restored_volume(api, autojump_clock):
    api.add(VOLUMES, volume(notes={**OURS, ATTACHED_TO: "a"}, claimRef=BOUND))
    await api.start(run_local_attacher)
    assert await holder(api) is None


async def test_time_in_use_does_not_count_towards_the_six_minutes(api, autojump_clock):
    await contend(api, ready="Unknown")
    await trio.sleep(FORCE_SECONDS / 2)
    api.remove(PODS, "n/old")
    await trio.sleep(FORCE_SECONDS * 3 / 4)
    assert await holder(api) == "a"


async def test_a_kubelet_records_volumes_before_it_has_read_its_node(tmp_path):
    volumes = AttachedVolumes(tmp_path)
    for name in "ab":
        await volumes.hold("pod", {name})
    assert (volumes.reported(), AttachedVolumes(tmp_path).in_use()) == (set(), ["a", "b"])


async def test_the_volume_of_another_provisioner_is_left_alone(api, autojump_clock):
    api.context = attrs.evolve(api.context, zonal_volumes=True)
    api.add(VOLUMES, volume(claimRef=BOUND, accessModes=["ReadWriteOnce"]))
    api.add(PODS, user("old", node="a"))
    await api.start(run_local_attacher)
    assert await holder(api) is None


async def test_a_recreated_volume_gets_its_own_six_minutes(api, autojump_clock):
    await contend(api, ready="Unknown")
    api.remove(PODS, "n/old")
    await trio.sleep(FORCE_SECONDS - 20)
    api.remove(VOLUMES, "pv")
    await api.settle()
    api.add(VOLUMES, volume(notes={**OURS, ATTACHED_TO: "a"}, claimRef=BOUND))
    await trio.sleep(FORCE_SECONDS - 20)
    assert await holder(api) == "a"
    await trio.sleep(20)
    assert await holder(api) == "b"
