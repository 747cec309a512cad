"""The built-in provisioner deletes data only by policy, and copies only what a claim may read."""

from itertools import product

import pytest

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, STORAGE_CLASSES
from k8slite.api.meta import name
from k8slite.controllers.storage import volume_provisioner as provisioner
from k8slite.controllers.storage import volume_snapshots as snapshots
from k8slite.controllers.storage.volume_binder import PROVISIONED_BY, PROVISIONER, SELECTED_NODE
from k8slite.controllers.storage.volume_expander import run_volume_expander
from k8slite.controllers.storage.volume_snapshots import CLASSES, CONTENTS, SNAPSHOTS
from k8slite.controllers.volume_provider import NAME
from tests.k8slite.controllers.objects import meta_of, node
from tests.k8slite.controllers.test_snapshots import DEFINITIONS, add_snapshot, from_snapshot
from tests.safety.controllers import DELETING, with_metadata
from tests.safety.test_volumes import (
    BOUND,
    CLAIMS,
    LATE,
    RESERVED,
    STRANGERS,
    VOLUMES,
    claim,
    summary,
    volume,
)

OURS = {PROVISIONED_BY: NAME}
ASKED = {PROVISIONER: NAME}
SOURCE = {"hostPath": {"path": "/volumes/pvc-1"}}
CLONE = {"kind": "PersistentVolumeClaim", "name": "data"}


def test_data_is_deleted_only_if_it_is_ours_and_released_and_not_retained():
    doomed = {"phase": "Released", "notes": OURS, "own": "pvc-1", "policy": "Delete"} | SOURCE
    is_due, (deletion,) = provisioner.plan_reclaim(volume(**doomed), SOURCE)
    assert (is_due, deletion.uid) == (True, "uid-of-pvc-1")
    assert provisioner.plan_reclaim(with_metadata(volume(**doomed), **DELETING), SOURCE) == (
        True,
        [],
    )
    for field, values in {
        "phase": ["Bound", "Available", "Failed"],
        "notes": [{}, {PROVISIONED_BY: "a"}, {PROVISIONED_BY: "z"}],
        "own": ["snapshot-1", "pvc-1.old"],
        "policy": ["Retain", "Recycle", None],
        "hostPath": [None, {"path": "/elsewhere/pvc-1"}],
    }.items():
        for value in values:
            is_due, actions = provisioner.plan_reclaim(volume(**doomed | {field: value}), SOURCE)
            assert (is_due, summary(actions)) == (
                False,
                "VolumeFailedDelete" * (field == "hostPath"),
            )


def test_a_volume_is_made_only_for_a_live_unbound_claim_that_asks_us():
    for asking, storage_class, expected in [
        (claim(notes=ASKED), {}, "PersistentVolume ProvisioningSucceeded"),
        (claim(notes=ASKED), None, ""),
        (claim(notes=ASKED), LATE, ""),
        (claim(notes=ASKED | {SELECTED_NODE: "gone"}), LATE, "PersistentVolumeClaim"),
        (claim(notes={PROVISIONER: "csi"}), {}, ""),
        (claim(notes=ASKED, volumeName="pv"), {}, ""),
        (with_metadata(claim(notes=ASKED), **DELETING), {}, ""),
        (claim(notes=ASKED, dataSourceRef=CLONE | {"apiGroup": "other"}), {}, ""),
        (claim(notes=ASKED, volumeMode="Block"), {}, "ProvisioningFailed"),
    ]:
        assert summary(provisioner.plan_provision(asking, storage_class, None, SOURCE)) == expected


@pytest.mark.parametrize(
    ("parameters", "mode", "labels", "place"),
    [
        ({}, "ReadWriteMany", {provisioner.ZONE: "z"}, "a"),
        ({"anyNode": "false"}, "ReadWriteOnce", {provisioner.HOSTNAME: "h"}, "h"),
        ({"anyNode": "true"}, "ReadWriteOnce", {}, None),
        ({"zonal": "true"}, "ReadWriteOnce", {provisioner.ZONE: "z"}, "z"),
        ({"zonal": "true"}, "ReadWriteOnce", {}, "a"),
        ({"zonal": "true"}, "ReadWriteMany", {provisioner.ZONE: "z"}, None),
    ],
)
def test_a_new_volume_has_the_policy_and_topology_of_its_class(parameters, mode, labels, place):
    storage_class = {"parameters": parameters, "reclaimPolicy": "Retain", "mountOptions": ["sync"]}
    machine = with_metadata(node("a"), labels=labels)
    spec = provisioner.volume_for(claim(accessModes=[mode]), storage_class, machine, SOURCE)["spec"]
    assert (spec["persistentVolumeReclaimPolicy"], spec["mountOptions"]) == ("Retain", ["sync"])
    assert spec["claimRef"].items() >= BOUND.items()
    terms = spec.get("nodeAffinity") and spec["nodeAffinity"]["required"]["nodeSelectorTerms"]
    assert (terms and terms[0]["matchExpressions"][0]["values"][0]) == place


def test_a_bound_volume_grows_if_its_class_allows_it_and_never_shrinks():
    disks = [volume(notes=OURS), volume(), None]
    classes = [{"allowVolumeExpansion": True}, {}, None]
    cases = [*product(["Bound", "Lost"], ["1Gi", "2Gi", "10Gi", None], disks, classes)]
    for phase, held, disk, storage_class in cases:
        asking = claim() | {"status": {"phase": phase, "capacity": {"storage": held}}}
        actions = provisioner.plan_expand(asking, disk, storage_class)
        assert bool(summary(actions)) == ((phase, held, disk, storage_class) == cases[0])


def populate(api, policy="Delete"):
    api.disks.data["pvc-1"] = "early"
    api.add(VOLUMES, volume("Bound", OURS, own="pvc-1", policy="Delete", claimRef=BOUND, **SOURCE))
    api.add(CLAIMS, claim("Bound", volumeName="pvc-1"))
    api.add(STORAGE_CLASSES, {"metadata": {"name": "local"}, "provisioner": NAME})
    api.add(CLASSES, {"metadata": {"name": "delete"}, "driver": NAME, "deletionPolicy": policy})
    for definition in DEFINITIONS:
        if definition["kind"] == "CustomResourceDefinition":
            status = {"conditions": [{"type": "Established", "status": "True"}]}
            api.add(CUSTOM_RESOURCE_DEFINITIONS, definition | {"status": status})


async def copy_of(api, source, size="2Gi"):
    own = f"copy-{api.version}"
    api.add(
        CLAIMS, claim("Pending", ASKED, size, own, storageClassName="local", dataSourceRef=source)
    )
    await api.settle()
    api.remove(CLAIMS, f"n/{own}")
    data = api.disks.data.pop(f"pvc-uid-of-{own}", None)
    assert (f"pvc-uid-of-{own}" in api.names(VOLUMES)) == (data is not None)
    return data


async def test_a_clone_has_all_data_of_its_source_or_is_not_made(api, autojump_clock):
    populate(api)
    await api.start(provisioner.run_local_provisioner)
    assert [await copy_of(api, CLONE, size) for size in ("1Gi", "2Gi", "3Gi")] == [
        None,
        "early",
        "early",
    ]
    assert await copy_of(api, CLONE | {"name": "absent"}) is None
    for phase, uid in (("Bound", "a"), ("Bound", "z"), ("Lost", BOUND["uid"])):
        api.add(CLAIMS, with_metadata(claim(phase, volumeName="pvc-1"), uid=uid))
        assert await copy_of(api, CLONE) is None
    assert api.names(STORAGE_CLASSES) == ["local"]


async def test_a_released_volume_stays_until_its_data_is_gone(api, autojump_clock):
    async def busy(_):
        raise OSError("busy")

    populate(api)
    api.disks.delete = busy
    api.set_status(VOLUMES, "pvc-1", phase="Released")
    await api.start(provisioner.run_local_provisioner)
    assert (api.names(VOLUMES), api.reasons()) == (["pvc-1"], {"VolumeFailedDelete"})
    del api.disks.delete
    await api.settle()
    assert (api.names(VOLUMES), api.disks.data) == ([], {})


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
@pytest.mark.parametrize("deletes_content", [False, True])
async def test_a_snapshot_keeps_its_data_until_it_is_deleted_under_the_delete_policy(
    api, policy, deletes_content, autojump_clock
):
    populate(api, policy)
    add_snapshot(api, "s")
    await api.start(provisioner.run_local_provisioner, snapshots.run_local_snapshotter)
    status = api.read(SNAPSHOTS, "n/s")["status"]
    assert (status["readyToUse"], status["restoreSize"]) == (True, "2Gi")
    assert status["creationTime"][:15] == api.now()[:15]
    api.disks.data["pvc-1"] = "late"
    if deletes_content:
        await api.delete(CONTENTS, *api.names(CONTENTS))
    assert await copy_of(api, from_snapshot("s"), "1Gi") is None
    assert await copy_of(api, from_snapshot("s")) == "early"
    await api.delete(SNAPSHOTS, "s", "n")
    await api.settle()
    assert api.names(SNAPSHOTS) == []
    assert [*api.disks.data.values()] == (["late", "early"] if policy == "Retain" else ["late"])
    assert len(api.all(CONTENTS)) == (policy == "Retain" and not deletes_content)


async def test_a_snapshot_waits_for_its_data_and_is_never_taken_twice(api, autojump_clock):
    populate(api)
    api.disks.data.clear()
    add_snapshot(api, "s")
    await api.start(provisioner.run_local_provisioner, snapshots.run_local_snapshotter)
    assert "error" in api.read(SNAPSHOTS, "n/s")["status"]
    assert await copy_of(api, from_snapshot("s")) is None
    api.disks.data["pvc-1"] = "early"
    assert await copy_of(api, from_snapshot("s")) == "early"
    api.remove(CONTENTS, *api.names(CONTENTS))
    api.set_status(SNAPSHOTS, "n/s")
    await api.settle()
    assert (api.names(CONTENTS), api.read(SNAPSHOTS, "n/s")["status"]["readyToUse"]) == ([], False)


def content(reference=RESERVED, driver=NAME, handle="snapshot-1"):
    spec = {"driver": driver, "deletionPolicy": "Delete", "source": {"snapshotHandle": handle}}
    return {"metadata": {"name": "c"}, "spec": spec | {"volumeSnapshotRef": reference}}


async def test_a_content_belongs_only_to_the_snapshot_that_it_names(api, autojump_clock):
    add_snapshot(api, "data", content="c")
    snapshot = with_metadata(api.read(SNAPSHOTS, "n/data"), finalizers=[snapshots.FINALIZER])
    for other in (*map(content, STRANGERS), content(driver="a"), content(driver="z")):
        api.add(CONTENTS, other)
        assert await snapshots.content_of(api, snapshot) is None
    api.add(CONTENTS, content())
    (binding,) = snapshots.plan_binding(snapshot, await snapshots.content_of(api, snapshot))
    assert binding.obj["spec"]["volumeSnapshotRef"].items() >= BOUND.items()


@pytest.mark.parametrize(
    "other", [content(driver="a"), content(driver="z"), content(handle="pvc-1")]
)
async def test_deleting_a_content_never_deletes_what_is_not_our_snapshot(
    api, other, autojump_clock
):
    populate(api)
    api.disks.data["snapshot-1"] = "kept"
    api.add(CONTENTS, with_metadata(other, finalizers=["x"], **DELETING))
    await api.start(snapshots.run_local_snapshotter)
    assert len(api.disks.data) == 2


def test_a_snapshot_needs_exactly_one_class_of_our_driver():
    def snapshot_class(own, driver=NAME, is_default="true"):
        metadata = {"name": own, "annotations": {snapshots.IS_DEFAULT: is_default}}
        return {"metadata": metadata, "driver": driver, "deletionPolicy": "Retain"}

    snapshot = {"metadata": meta_of("s", finalizers=[snapshots.FINALIZER]), "spec": {"source": {}}}
    others = [
        snapshot_class("a", "a"),
        snapshot_class("z", "z"),
        snapshot_class("b", NAME, "false"),
    ]
    for count in range(3):
        classes = others + [snapshot_class("default")] * count
        (action,) = snapshots.plan_content(snapshot, volume(), classes)
        assert name(action.obj) == ("snapcontent-uid-of-s" if count == 1 else "s")


@pytest.mark.parametrize("notes", [OURS, {}])
@pytest.mark.parametrize("size", ["2Gi", "3Gi"])
async def test_only_our_own_volumes_are_reported_as_expanded(api, notes, size, autojump_clock):
    storage_class = {"metadata": {"name": "c"}, "provisioner": "csi", "allowVolumeExpansion": True}
    api.add(STORAGE_CLASSES, storage_class)
    api.add(VOLUMES, volume("Bound", notes, claimRef=BOUND))
    api.add(CLAIMS, claim("Bound", size=size, volumeName="pv", storageClassName="c"))
    api.set_status(CLAIMS, "n/data", capacity={"storage": "2Gi"})
    await api.start(provisioner.run_local_provisioner, run_volume_expander)
    assert api.read(CLAIMS, "n/data")["status"]["capacity"]["storage"] == (size if notes else "2Gi")
    assert ("ExternalExpanding" in api.reasons()) == (size == "3Gi" and not notes)


async def test_the_standard_class_returns_only_after_a_replacement_is_deleted(api, autojump_clock):
    api.add(STORAGE_CLASSES, {"metadata": {"name": "standard"}, "provisioner": "csi"})
    await api.start(provisioner.run_local_provisioner)
    for expected in ([NAME], []):
        api.remove(STORAGE_CLASSES, "standard")
        await api.settle()
        assert [found["provisioner"] for found in api.all(STORAGE_CLASSES)] == expected


def test_a_snapshot_gets_its_finalizer_before_it_gets_a_content():
    snapshot = {"metadata": meta_of("s"), "spec": {"source": {}, "volumeSnapshotClassName": "c"}}
    classes = [{"metadata": {"name": "c"}, "driver": NAME, "deletionPolicy": "Delete"}]
    assert summary(snapshots.plan_content(snapshot, volume(), classes)) == "VolumeSnapshot"
    assert summary(snapshots.plan_binding(snapshot, content())) == "VolumeSnapshot"
