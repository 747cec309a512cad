"""Work that has to wait resumes when its obstacle goes, and changes nothing meanwhile."""

import attrs
import pytest
import trio

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, NODES, PODS, STORAGE_CLASSES
from k8slite.controllers.storage import volume_binder as binder
from k8slite.controllers.storage import volume_provisioner as provisioner
from k8slite.controllers.storage import volume_snapshots as snapshots
from k8slite.controllers.storage.volume_snapshots import CLASSES, CONTENTS, SNAPSHOTS
from k8slite.controllers.volume_provider import RETRY_SECONDS
from tests.k8slite.controllers.objects import node
from tests.k8slite.controllers.test_snapshots import DEFINITIONS, add_snapshot, from_snapshot
from tests.safety.controllers import with_metadata
from tests.safety.test_volumes import BOUND, CLAIMS, LATE, VOLUMES, claim, phases, user, volume
from tests.safety.test_volumes_data import ASKED, CLONE, OURS, SOURCE, content, copy_of, populate

BUILT_IN = (provisioner.run_local_provisioner, snapshots.run_local_snapshotter)


@pytest.mark.parametrize("place", ["", "node-1"])
async def test_a_claim_reports_a_new_pod_only_if_it_is_unscheduled(api, place, autojump_clock):
    api.add(STORAGE_CLASSES, {"metadata": {"name": "late"}} | LATE)
    api.add(CLAIMS, claim(storageClassName="late"))
    await api.start(binder.run_volume_binder)
    api.add(PODS, user(node=place))
    await trio.sleep(binder.CONSUMER_SECONDS + 5)
    api.remove(PODS, "n/pod")
    await api.settle()
    assert ("WaitForPodScheduled" in api.reasons()) == (not place)


async def test_a_half_bound_volume_is_released_with_its_claim(api, autojump_clock):
    api.add(CLAIMS, claim())
    api.add(VOLUMES, volume(claimRef=BOUND))
    api.freeze(CLAIMS)
    await api.start(binder.run_volume_binder)
    api.remove(CLAIMS, "n/data")
    await api.relist()
    assert phases(api, VOLUMES) == ["Released"]


@pytest.mark.parametrize("controller", BUILT_IN)
async def test_nothing_runs_without_a_provider(api, controller, autojump_clock):
    with trio.fail_after(1):
        await controller(attrs.evolve(api.context, volumes=None))


@pytest.mark.parametrize("is_zonal", [False, True])
async def test_the_standard_class_makes_volumes_for_the_selected_node(
    api, is_zonal, autojump_clock
):
    api.context = attrs.evolve(api.context, zonal_volumes=is_zonal)
    api.add(NODES, with_metadata(node("a"), labels={provisioner.ZONE: "z"}))
    await api.start(provisioner.run_local_provisioner)
    api.add(CLAIMS, claim(notes=ASKED | {binder.SELECTED_NODE: "a"}, storageClassName="standard"))
    await api.settle()
    (made,) = api.all(VOLUMES)
    assert ("nodeAffinity" in made["spec"], api.reasons()) == (is_zonal, {"ProvisioningSucceeded"})
    assert api.read(STORAGE_CLASSES, "standard")["allowVolumeExpansion"]


@pytest.mark.parametrize("is_cached", [False, True])
async def test_a_volume_is_provisioned_once(api, is_cached, autojump_clock):
    populate(api)
    await api.start(provisioner.run_local_provisioner)
    api.freeze(None if is_cached else VOLUMES)
    api.add(VOLUMES, volume(own="pvc-uid-of-new"))
    await api.settle()
    api.add(CLAIMS, claim(notes=ASKED, own="new", storageClassName="local"))
    await api.settle()
    assert api.reasons() == set()
    assert not (is_cached and "pvc-uid-of-new" in api.disks.data)


@pytest.mark.parametrize(
    ("kind", "key"), [(CLAIMS, "n/data"), (VOLUMES, "pvc-1"), (CLASSES, "delete")]
)
async def test_a_snapshot_is_taken_when_what_it_lacked_appears(api, kind, key, autojump_clock):
    populate(api)
    missing = api.read(kind, key)
    api.remove(kind, key)
    add_snapshot(api, "s")
    await api.start(snapshots.run_local_snapshotter)
    assert api.names(CONTENTS) == []
    api.add(kind, missing)
    await trio.sleep(RETRY_SECONDS + 1)
    assert api.read(SNAPSHOTS, "n/s")["status"]["readyToUse"]


@pytest.mark.parametrize("spec", [{"claimRef": BOUND}, {"notes": OURS}])
async def test_a_foreign_or_unbound_volume_is_not_copied(api, spec, autojump_clock):
    populate(api)
    api.add(VOLUMES, volume("Bound", own="pvc-1", **spec))
    add_snapshot(api, "s")
    await api.start(*BUILT_IN)
    for source in (CLONE, from_snapshot("s"), from_snapshot("absent")):
        assert await copy_of(api, source) is None
    assert (api.names(CONTENTS), api.reasons()) == ([], {"ProvisioningFailed"})


async def test_an_imported_snapshot_is_restored_once_its_content_exists(api, autojump_clock):
    populate(api)
    api.disks.data["snapshot-1"] = "imported"
    add_snapshot(api, "data", content="c")
    await api.start(*BUILT_IN)
    assert not api.read(SNAPSHOTS, "n/data").get("status")
    api.add(CONTENTS, content())
    await api.settle()
    assert api.read(SNAPSHOTS, "n/data")["status"]["readyToUse"]
    assert api.read(CONTENTS, "c")["metadata"]["finalizers"] == [snapshots.FINALIZER]
    assert await copy_of(api, from_snapshot("data")) == "imported"


async def test_snapshots_are_followed_only_while_they_are_defined(api, autojump_clock):
    populate(api)
    await api.start(snapshots.run_local_snapshotter)
    for name in api.names(CUSTOM_RESOURCE_DEFINITIONS):
        api.remove(CUSTOM_RESOURCE_DEFINITIONS, name)
    await api.settle()
    add_snapshot(api, "s")
    await api.settle()
    assert api.names(CONTENTS) == []
    populate(api)
    await api.settle()
    assert len(api.names(CONTENTS)) == 1


async def test_objects_without_a_status_are_left_alone(api, autojump_clock):
    new = claim(volumeName="pvc-1")
    disk = volume(notes=OURS, own="pvc-1", policy="Delete", claimRef=BOUND, **SOURCE)
    del new["status"], disk["status"]
    api.add(CLAIMS, new)
    api.add(VOLUMES, disk)
    assert await snapshots.volume_of(api, "n/data") is None
    assert provisioner.plan_reclaim(disk, SOURCE) == (False, [])
    assert provisioner.plan_expand(new, disk, provisioner.STANDARD) == []


@pytest.mark.parametrize("kind", [SNAPSHOTS, CONTENTS, CLASSES])
def test_requests_have_the_scope_of_the_installed_definition(kind):
    (definition,) = (d for d in DEFINITIONS if d["metadata"]["name"] == kind.resource)
    assert kind.namespaced == (definition["spec"]["scope"] == "Namespaced")
