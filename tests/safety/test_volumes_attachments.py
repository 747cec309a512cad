"""A volume is attached to one node at a time, and is not detached while it is mounted."""

import pytest

from k8slite.api.kinds import EVENTS, NODES, PODS, STORAGE_CLASSES
from k8slite.api.meta import name, parse_time
from k8slite.controllers.actions import Patch
from k8slite.controllers.storage import volume_attachments as attaching
from k8slite.controllers.storage.volume_attachments import ATTACHMENTS, DRIVERS, FORCE_SECONDS
from k8slite.controllers.storage.volume_binder import run_volume_binder
from k8slite.controllers.storage.volume_provisioner import run_local_provisioner
from tests.k8slite.controllers.objects import node
from tests.safety.controllers import DELETING, with_metadata
from tests.safety.test_volumes import BOUND, CLAIMS, VOLUMES, claim, user, volume

CSI = {"claimRef": BOUND, "csi": {"driver": "csi", "volumeHandle": "disk"}}
DISK = volume("Bound", **CSI)
UNIQUE = attaching.unique_name(DISK)
ATTACHMENT = attaching.new_attachment(DISK, "a") | {"status": {"attached": True}}
run = attaching.run_attach_detach_controller


def planned(machine, seconds=0, wanted=(), attachment=ATTACHMENT, disk=DISK, in_use=(UNIQUE,)):
    if machine:
        machine["status"] |= {
            "volumesInUse": in_use,
            "volumesAttached": [{"name": UNIQUE, "devicePath": ""}],
        }
    now = parse_time("2023-11-14T22:13:20Z") + seconds
    attachments = [with_metadata(attachment, uid="u")] if attachment else []
    actions, again = attaching.plan_node(
        machine, "a", wanted, attachments, {"pv": disk}.get, bool, lambda _: False, now
    )
    words = [
        a.patch["status"]["volumesAttached"] if type(a) is Patch else type(a).__name__
        for a in actions
    ]
    return words, again


def test_a_mounted_volume_is_detached_only_from_a_lost_node():
    kept = ([], None)
    detached = ([None, "Delete"], None)
    assert planned(node("a", taints=[{"key": "a"}, {"key": "z"}]), 9999) == kept
    assert planned(node("a", "Unknown"), FORCE_SECONDS - 1) == ([], 1)
    assert planned(node("a") | {"status": {}}, 9999) == ([], FORCE_SECONDS)
    assert planned(node("a", "Unknown"), 9999, [DISK]) == kept
    assert planned(node("a", "Unknown"), FORCE_SECONDS) == detached
    assert planned(node("a", taints=[{"key": attaching.OUT_OF_SERVICE}])) == detached
    assert planned(node("a"), in_use=["other"]) == detached
    assert planned(node("a"), disk=volume()) == planned(node("a"), disk=None) == detached
    assert planned(None, wanted=[DISK]) == (["Delete"], None)
    assert planned(None, wanted=[DISK], attachment=None) == kept


def test_a_node_reports_only_volumes_that_are_attached():
    for wanted in ([], [DISK]):
        assert planned(node("a"), 0, wanted, ATTACHMENT | {"status": {}}) == ([None], None)
    for other in (with_metadata(ATTACHMENT, **DELETING), ATTACHMENT | {"spec": {"source": {}}}):
        assert planned(node("a"), attachment=other) == ([None], None)


def populate(api, modes=("ReadWriteOnce",)):
    api.add(VOLUMES, volume("Bound", accessModes=[*modes], **CSI))
    api.add(CLAIMS, claim(volumeName="pv"))
    for own in "ab":
        api.add(NODES, node(own))
        api.add(PODS, user(own, node=own))


def attached(api):
    return "".join(sorted(attachment["spec"]["nodeName"] for attachment in api.all(ATTACHMENTS)))


@pytest.mark.parametrize(
    ("modes", "count"),
    [
        (["ReadWriteOnce"], 1),
        (["ReadWriteOncePod"], 1),
        (["ReadWriteMany"], 2),
        (["ReadOnlyMany"], 2),
        ([], 2),
    ],
)
async def test_an_attachment_that_the_cache_lacks_still_excludes_other_nodes(
    api, modes, count, autojump_clock
):
    populate(api, modes)
    api.freeze(ATTACHMENTS)
    await api.start(run)
    assert len(attached(api)) == count
    api.set_status(NODES, "a", volumesInUse=[UNIQUE])
    await api.settle()
    api.remove(PODS, "n/a")
    await api.settle()
    assert len(attached(api)) == count


@pytest.mark.parametrize(("holder", "waiter"), ["ab", "ba"])
async def test_a_volume_moves_only_after_its_detachment_has_finished(
    api, holder, waiter, autojump_clock
):
    populate(api)
    old = with_metadata(attaching.new_attachment(DISK, holder), finalizers=["attacher"])
    api.add(ATTACHMENTS, old)
    api.add(ATTACHMENTS, with_metadata(attaching.new_attachment(DISK, "c"), name="foreign"))
    await api.start(run)
    api.set_status(PODS, f"n/{holder}", phase="Succeeded")
    await api.settle()
    assert (attached(api), api.reasons()) == (f"{holder}c", {"FailedAttachVolume"})
    assert "deletionTimestamp" in api.read(ATTACHMENTS, name(old))["metadata"]
    api.remove(ATTACHMENTS, name(old))
    await api.settle()
    assert attached(api) == f"{waiter}c"


async def test_a_reservation_ends_with_a_pod_whose_attachment_was_never_created(
    api, autojump_clock
):
    populate(api)
    api.refuse("create", ATTACHMENTS)
    await api.start(run)
    api.remove(PODS, "n/a")
    api.fault = None
    await api.settle()
    assert attached(api) == "b"


@pytest.mark.parametrize("is_required", [False, True])
async def test_a_claim_that_is_bound_late_is_attached_if_its_driver_needs_that(
    api, is_required, autojump_clock
):
    populate(api)
    api.add(DRIVERS, {"metadata": {"name": "csi"}, "spec": {"attachRequired": is_required}})
    api.add(CLAIMS, claim())
    await api.start(run)
    api.add(CLAIMS, claim(volumeName="pv"))
    await api.settle()
    assert len(attached(api)) == is_required


@pytest.mark.parametrize(
    ("controller", "kind"),
    [
        *((run, kind) for kind in (NODES, PODS, CLAIMS, VOLUMES, DRIVERS, ATTACHMENTS)),
        *((run_volume_binder, kind) for kind in (VOLUMES, STORAGE_CLASSES)),
        *((run_local_provisioner, kind) for kind in (VOLUMES, STORAGE_CLASSES, NODES)),
    ],
)
async def test_nothing_is_written_until_every_cache_is_filled(
    api, controller, kind, autojump_clock
):
    populate(api, ["ReadWriteMany"])
    api.add(ATTACHMENTS, attaching.new_attachment(DISK, "a"))
    api.add(CLAIMS, claim(own="unbound"))
    api.refuse("list", kind)
    await api.start(controller)
    assert api.log == []


async def test_an_attachment_is_reported_on_its_node_and_ends_with_its_volume(api, autojump_clock):
    populate(api, ["ReadWriteMany"])
    await api.start(run)
    api.set_status(ATTACHMENTS, name(ATTACHMENT), attached=True)
    await api.settle()
    assert ["volumesAttached" in machine["status"] for machine in api.all(NODES)] == [True, False]
    assert [event["involvedObject"]["name"] for event in api.all(EVENTS)] == ["a"]
    api.remove(VOLUMES, "pv")
    await api.settle()
    api.set_status(ATTACHMENTS, attaching.attachment_name(DISK, "b"), attached=True)
    api.remove(NODES, "a")
    await api.settle()
    assert attached(api) == ""
