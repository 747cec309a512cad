"""In a realistic cluster, a built-in ReadWriteOnce volume is on one node at a time."""

import attrs
import pytest
import trio

from k8slite.api import meta
from k8slite.api.helpers.volume_match import ATTACHED_TO
from k8slite.api.kinds import LEASES, NODES, PODS
from k8slite.controllers.storage.local_attacher import run_local_attacher
from k8slite.controllers.storage.volume_attachments import FORCE_SECONDS, OUT_OF_SERVICE
from tests.safety.test_volumes import BOUND, VOLUMES, user, volume
from tests.safety.test_volumes_data import OURS


async def contend(api, ready="True", taints=(), mode="ReadWriteOnce", is_realistic=True):
    api.context = attrs.evolve(api.context, zonal_volumes=is_realistic)
    status = {"conditions": [{"type": "Ready", "status": ready}]}
    api.add(NODES, {"metadata": {"name": "a"}, "spec": {"taints": [*taints]}, "status": status})
    api.add(VOLUMES, volume(notes=OURS, claimRef=BOUND, accessModes=[mode]))
    api.add(PODS, user("old", node="a"))
    await api.start(run_local_attacher)
    api.add(PODS, user("new", node="b"))
    await api.settle()


async def holder(api):
    await api.settle()
    return meta.annotations(api.read(VOLUMES, "pv")).get(ATTACHED_TO)


@pytest.mark.parametrize("node", [{}, {"ready": "Unknown", "taints": [{"key": OUT_OF_SERVICE}]}])
async def test_the_second_node_waits_until_the_first_pod_is_gone(api, node, autojump_clock):
    await contend(api, **node)
    assert (await holder(api), api.reasons()) == ("a", {"FailedAttachVolume"})
    api.remove(PODS, "n/old")
    assert await holder(api) == "b"


async def test_a_lost_node_keeps_the_volume_for_six_minutes_without_a_pod(api, autojump_clock):
    await contend(api, ready="Unknown")
    await trio.sleep(FORCE_SECONDS)
    api.remove(PODS, "n/old")
    await trio.sleep(FORCE_SECONDS - 8)
    assert [await holder(api), await holder(api)] == ["a", "b"]


@pytest.mark.parametrize(("year", "node"), [(1970, "a"), (2100, "b")])
async def test_a_forced_deletion_frees_the_volume_only_after_a_heartbeat(
    api, year, node, autojump_clock
):
    await contend(api)
    spec = {"renewTime": f"{year}-01-01T00:00:00.000000Z"}
    api.add(LEASES, {"metadata": {"name": "a", "namespace": "kube-node-lease"}, "spec": spec})
    api.remove(PODS, "n/old")
    assert await holder(api) == node


@pytest.mark.parametrize("options", [{"mode": "ReadWriteMany"}, {"is_realistic": False}])
async def test_other_volumes_are_shared(api, options, autojump_clock):
    await contend(api, **options)
    assert (await holder(api), api.reasons()) == (None, set())
