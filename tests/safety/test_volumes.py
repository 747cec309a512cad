"""A volume belongs to one claim, which is told from a later claim of the same name."""

from itertools import product

import pytest

from k8slite.api.helpers import volume_match
from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS as CLAIMS
from k8slite.api.kinds import PERSISTENT_VOLUMES as VOLUMES
from k8slite.api.kinds import PODS, STORAGE_CLASSES
from k8slite.api.meta import annotations, name
from k8slite.controllers.actions import Note, Patch, Update
from k8slite.controllers.storage import volume_binder as binder
from k8slite.controllers.storage import volume_protection as protection
from k8slite.controllers.storage.ephemeral_volume import run_ephemeral_volume_controller
from tests.k8slite.controllers import objects
from tests.safety.controllers import DELETING, with_metadata

RESERVED = {"namespace": "n", "name": "data"}
BOUND = RESERVED | {"uid": "uid-of-data"}
STRANGERS = [
    BOUND | {"uid": "a"},
    BOUND | {"uid": "z"},
    RESERVED | {"namespace": "m"},
    RESERVED | {"name": "x"},
]
LATE = {"provisioner": "csi", "volumeBindingMode": "WaitForFirstConsumer"}


def claim(phase="Pending", notes=(), size="2Gi", own="data", **spec):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}} | spec
    metadata = objects.meta_of(own, annotations=dict(notes))
    return {"metadata": metadata, "spec": spec, "status": {"phase": phase}}


def volume(phase="Available", notes=(), size="2Gi", own="pv", policy="Retain", **spec):
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": size}} | spec
    metadata = {"name": own, "uid": f"uid-of-{own}", "annotations": dict(notes)}
    spec["persistentVolumeReclaimPolicy"] = policy
    return {"metadata": metadata, "spec": spec, "status": {"phase": phase}}


def user(own="pod", **options):
    pod = objects.pod(own, **options)
    pod["spec"]["volumes"] = [{"name": "x"}, {"persistentVolumeClaim": {"claimName": "data"}}]
    return pod


def summary(actions):
    """The new phases, the reasons of events, and the kinds of other writes."""
    words = []
    for action in actions:
        if isinstance(action, Patch):
            assert action.patch["metadata"]["uid"] == f"uid-of-{action.name}"
        if isinstance(action, Note):
            words.append(action.reason)
        elif isinstance(action, Patch) and "phase" in action.patch.get("status", ()):
            words.append(action.patch["status"]["phase"])
        else:
            words.append(action.kind.kind)
    return " ".join(words)


UNFIT = [
    volume(size="1Gi"),
    volume(storageClassName="other"),
    volume(notes={volume_match.OLD_CLASS: "other"}),
    volume(volumeMode="Block"),
    volume(volumeAttributesClassName="gold"),
    volume(accessModes=["ReadOnlyMany"]),
    with_metadata(volume(), **DELETING),
]


def test_a_claim_gets_its_reserved_volume_or_else_the_smallest_that_is_free_and_fits():
    taken = [volume("Released"), volume(size="1Gi", claimRef=RESERVED)]
    taken += [volume(claimRef=reference) for reference in STRANGERS]
    ranked = [
        volume(size="20Gi", claimRef=RESERVED, storageClassName="other"),
        volume("Pending", own="x"),
        volume(None, own="y", accessModes=["ReadWriteOnce", "ReadOnlyMany"]),
        volume(size="10Gi"),
    ]
    for place, order in product(range(5), (1, -1)):
        found = volume_match.best_volume(claim(), [*UNFIT, *taken, *ranked[place:][::order]])
        assert found == [*ranked, None][place]
    half_bound = volume(size="1Gi", claimRef=BOUND)
    assert volume_match.best_volume(claim(), [volume(), half_bound]) == half_bound
    picky = claim(selector={"matchLabels": {"a": "b"}})
    labelled = with_metadata(volume(size="9Gi"), labels={"a": "b"})
    assert volume_match.best_volume(picky, [volume(), labelled]) == labelled
    for field in ("storageClassName", "volumeAttributesClassName", "volumeMode"):
        assert volume_match.best_volume(claim(**{field: "Block"}), [volume()]) is None


def test_naming_a_volume_does_not_take_it_from_another_claim():
    def planned(asking, *volumes):
        return summary(
            binder.plan_claim(asking, [volume(own="a"), volume(own="z"), *volumes], None)
        )

    new = claim(volumeName="pv")
    bound = claim("Bound", {binder.COMPLETED: "yes"}, volumeName="pv")
    assert (planned(new), planned(bound)) == ("", "Lost ClaimLost")
    assert planned(bound | {"status": {"phase": "Lost"}}) == ""
    assert planned(new | {"status": {}}) == "Pending"
    assert {planned(new, unfit) for unfit in UNFIT} == {"VolumeMismatch"}
    for reference in STRANGERS:
        assert planned(new, volume(claimRef=reference)) == "FailedBinding"
        assert planned(bound, volume(claimRef=reference)) == "Lost ClaimMisbound"
    for free in (volume(), volume(claimRef=RESERVED)):
        assert planned(new, free) == "PersistentVolume Bound PersistentVolumeClaim Bound"
        assert planned(bound, free) == "PersistentVolume Bound Bound"
        notes = annotations(binder.plan_claim(new, [free], None)[0].obj)
        assert (binder.BOUND_BY_US in notes) == (free == volume())


def test_a_claim_that_waits_for_its_pod_gets_only_the_volume_that_the_scheduler_chose():
    """The scheduler selects a node only if no free volume is usable there."""
    scheduled = claim(notes={binder.SELECTED_NODE: "node-1"})
    assert summary(binder.plan_claim(claim(), [volume()], LATE)) == "WaitForFirstConsumer"
    assert summary(binder.plan_claim(claim(), [volume()], LATE, "", ["p"])) == "WaitForPodScheduled"
    provisioning = "PersistentVolumeClaim ExternalProvisioning"
    assert summary(binder.plan_claim(scheduled, [volume()], LATE)) == provisioning
    for asking in (claim(), scheduled):
        assert "Bound" in summary(binder.plan_claim(asking, [volume(claimRef=BOUND)], LATE))


@pytest.mark.parametrize("current", [None, *(with_metadata(claim(), uid=uid) for uid in "az")])
def test_the_volume_of_a_deleted_claim_is_released_and_never_offered_again(current):
    for phase, policy, notes, expected in [
        ("Bound", "Retain", {}, "Released"),
        ("Released", "Retain", {}, ""),
        ("Released", "Delete", {binder.PROVISIONED_BY: "csi"}, ""),
        ("Released", "Delete", {}, "Failed VolumeFailedDelete"),
        ("Released", "Recycle", {}, "Failed VolumeFailedRecycle"),
        ("Failed", "Delete", {}, ""),
    ]:
        orphan = volume(phase, notes, policy=policy, claimRef=BOUND)
        assert summary(binder.plan_volume(orphan, current)) == expected


def test_a_volume_is_not_released_while_its_claim_may_still_want_it():
    for phase, reference, current, expected in [
        ("Pending", RESERVED, None, "Available"),
        ("Released", None, None, "Available"),
        ("Available", RESERVED, None, ""),
        ("Available", BOUND, claim(), ""),
        ("Available", BOUND, claim(volumeName=""), ""),
        ("Available", BOUND, claim(volumeName="pv"), "Bound"),
        ("Released", BOUND, claim(volumeName="pv"), "Bound"),
        ("Bound", BOUND, claim(volumeName="pv"), ""),
    ]:
        assert summary(binder.plan_volume(volume(phase, claimRef=reference), current)) == expected


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
@pytest.mark.parametrize("note", [binder.PROVISIONED_BY, binder.BOUND_BY_US])
def test_a_volume_that_lost_the_race_for_a_claim_is_discarded_only_if_it_was_made_for_it(
    policy, note
):
    loser = volume("Bound", dict.fromkeys(["a", note, "z"], "x"), policy=policy, claimRef=BOUND)
    (action,) = binder.plan_volume(loser, claim(volumeName="winner"))
    if note == binder.BOUND_BY_US:
        assert action == Update(VOLUMES, volume("Bound", {"a": "x", "z": "x"}, policy=policy))
    elif policy == "Retain":
        assert action.obj["spec"]["claimRef"] == RESERVED
    else:
        assert summary([action]) == "Released"


def phases(api, kind):
    return [obj["status"]["phase"] for obj in api.all(kind)]


async def test_two_claims_cannot_share_a_volume_through_a_stale_cache(api, autojump_clock):
    api.add(VOLUMES, volume(size="3Gi", volumeAttributesClassName="gold"))
    await api.start(binder.run_volume_binder)
    api.freeze(VOLUMES)
    for own in ("data", "rival"):
        api.add(CLAIMS, claim(own=own, volumeAttributesClassName="gold"))
    await api.settle()
    assert phases(api, CLAIMS) == ["Bound", "Pending"]
    status = api.read(CLAIMS, "n/data")["status"]
    assert (status["capacity"], status["currentVolumeAttributesClassName"]) == (
        {"storage": "3Gi"},
        "gold",
    )


@pytest.mark.parametrize("had_namesake", [False, True])
async def test_a_claim_that_the_cache_lacks_keeps_its_volume(api, had_namesake, autojump_clock):
    if had_namesake:
        api.add(CLAIMS, with_metadata(claim(), uid="former"))
    await api.start(binder.run_volume_binder)
    api.freeze(CLAIMS)
    api.add(CLAIMS, claim(volumeName="pv"))
    api.add(VOLUMES, volume("Bound", claimRef=BOUND))
    await api.settle()
    assert phases(api, VOLUMES) == ["Bound"]


async def test_a_recreated_claim_does_not_get_the_data_of_its_namesake(api, autojump_clock):
    api.add(CLAIMS, claim())
    await api.start(binder.run_volume_binder)
    api.add(VOLUMES, volume())
    await api.settle()
    assert phases(api, CLAIMS) == phases(api, VOLUMES) == ["Bound"]
    api.add(CLAIMS, with_metadata(claim(), uid="second"))
    await api.settle()
    assert (phases(api, CLAIMS), phases(api, VOLUMES)) == (["Pending"], ["Released"])
    api.add(VOLUMES, volume(own="new", claimRef=RESERVED))
    await api.settle()
    api.remove(VOLUMES, "new")
    await api.settle()
    assert phases(api, CLAIMS) == ["Lost"]


async def test_a_late_default_class_applies_only_to_claims_that_name_no_class(api, autojump_clock):
    for own, wanted in (("a", None), ("b", ""), ("c", "new")):
        api.add(CLAIMS, claim(own=own, storageClassName=wanted))
    await api.start(binder.run_volume_binder)
    metadata = {"name": "new", "annotations": {volume_match.IS_DEFAULT: "true"}}
    api.add(STORAGE_CLASSES, {"metadata": metadata, "provisioner": "csi"})
    await api.settle()
    assert [annotations(c).get(binder.PROVISIONER) for c in api.all(CLAIMS)] == ["csi", None, "csi"]


@pytest.mark.parametrize("is_cached", [False, True])
async def test_a_claim_is_protected_until_its_last_scheduled_pod_is_gone(
    api, is_cached, autojump_clock
):
    api.add(CLAIMS, with_metadata(claim(), finalizers=["a", "z"]))
    for bystander in (user("unscheduled", node=""), user(namespace="m"), objects.pod("other")):
        api.add(PODS, bystander)
    await api.start(protection.run_claim_protection)
    api.freeze(None if is_cached else PODS)
    api.add(PODS, user(terminating=True))
    await api.delete(CLAIMS, "data", "n")
    await api.settle()
    assert protection.CLAIM_FINALIZER in api.read(CLAIMS, "n/data")["metadata"]["finalizers"]
    await api.relist()
    api.remove(PODS, "n/pod")
    await api.settle()
    assert api.read(CLAIMS, "n/data")["metadata"]["finalizers"] == ["a", "z"]


@pytest.mark.parametrize("uid", ["a", "z"])
async def test_a_claim_is_freed_when_a_relist_hides_the_replacement_of_its_pod(
    api, uid, autojump_clock
):
    api.add(CLAIMS, with_metadata(claim(), finalizers=[protection.CLAIM_FINALIZER], **DELETING))
    api.add(PODS, user())
    await api.start(protection.run_claim_protection)
    api.freeze(PODS)
    api.remove(PODS, "n/pod")
    api.add(PODS, user(node="", uid=uid))
    await api.relist()
    assert api.names(CLAIMS) == []


async def test_a_bound_volume_and_its_attributes_class_outlive_their_deletion(api, autojump_clock):
    kinds = (VOLUMES, protection.ATTRIBUTES_CLASSES)
    api.add(VOLUMES, volume("Bound", volumeAttributesClassName="pv"))
    api.add(protection.ATTRIBUTES_CLASSES, {"metadata": {"name": "pv"}})
    await api.start(protection.run_volume_protection, protection.run_attributes_protection)
    for kind in kinds:
        await api.delete(kind, "pv")
    await api.settle()
    assert all(map(api.all, kinds))
    api.set_status(VOLUMES, "pv", phase="Released")
    await api.settle()
    assert not any(map(api.all, kinds))


async def test_an_ephemeral_claim_serves_only_the_pod_that_owns_it(api, autojump_clock):
    metadata = {"labels": {"a": "b"}, "annotations": {"c": "d"}}
    source = {"volumeClaimTemplate": {"metadata": metadata, "spec": claim()["spec"]}}
    pod = user()
    pod["spec"]["volumes"].append({"name": "tmp", "ephemeral": source})
    api.add(PODS, pod)
    api.add(PODS, with_metadata(pod, name="ending", **DELETING))
    await api.start(run_ephemeral_volume_controller)
    (first,) = api.all(CLAIMS)
    assert (name(first), protection.in_use(first, [pod])) == ("pod-tmp", True)
    assert first["metadata"].items() >= metadata.items()
    api.add(PODS, with_metadata(pod, uid="second"))
    await api.settle()
    assert (api.all(CLAIMS), api.reasons()) == ([first], {"FailedCreate"})
    api.remove(CLAIMS, "n/pod-tmp")
    await api.settle()
    assert api.read(CLAIMS, "n/pod-tmp")["metadata"]["ownerReferences"][0]["uid"] == "second"


def test_a_finished_binding_is_only_repaired_and_keeps_its_capacity_during_a_resize():
    disk = volume("Bound", size="3Gi", claimRef=BOUND)
    bound = claim("Bound", {binder.COMPLETED: "yes"}, volumeName="pv")
    modes = {"phase": "Bound", "accessModes": ["ReadWriteOnce"]}
    whole = modes | {"capacity": {"storage": "3Gi"}}
    for change, expected in [
        ({}, []),
        ({"accessModes": []}, [modes]),
        ({"capacity": None}, [whole]),
        ({"phase": "Lost"}, [whole]),
    ]:
        bound["status"] = modes | {"capacity": {"storage": "2Gi"}} | change
        assert [a.patch["status"] for a in binder.plan_claim(bound, [disk], None)] == expected


def test_the_newest_default_class_wins():
    def storage_class(own, created, mark="true"):
        notes = {volume_match.IS_DEFAULT: mark}
        return {"metadata": {"name": own, "creationTimestamp": created, "annotations": notes}}

    classes = [*map(storage_class, "acb", "122"), storage_class("d", "3", "false")]
    assert volume_match.default_class(classes) == "b"
