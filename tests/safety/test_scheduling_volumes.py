"""A pod goes only where its volumes can be used, and no volume is promised to two claims."""

from unittest.mock import AsyncMock, Mock

import pytest

from k8slite.scheduler.cache.pod_info import pod_info
from k8slite.scheduler.framework import SKIP, BindFailed, Handle
from k8slite.scheduler.plugins import volume_limits, volumes
from tests.k8slite.scheduler.objects import node, pod
from tests.k8slite.scheduler.test_plugins import cluster
from tests.safety.test_scheduling import NODE, bound, claiming, together
from tests.safety.test_scheduling_plugins import verdict


def stored(*parts, on=NODE, beside=(), **storage):
    snapshot = cluster([on], beside)
    for field, objects in ((together(*parts) if parts else {}) | storage).items():
        getattr(snapshot.storage, field).update(objects)
    return snapshot


def waiting(snapshot, **claims):
    """Add claims of the class "local", which has one free volume, or of the class "csi"."""
    storage = snapshot.storage
    for name, provisioner in (("local", "kubernetes.io/no-provisioner"), ("csi", "d")):
        fields = {"provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer"}
        storage.classes[name] = {"metadata": {"name": name}, **fields}
    for name, of_class in claims.items():
        spec = {"storageClassName": of_class, "resources": {"requests": {"storage": "1"}}}
        storage.claims[f"n/{name}"] = {"metadata": {"name": name, "namespace": "n"}, "spec": spec}
    storage.volumes["free"] = {
        "metadata": {"name": "free"},
        "spec": {"storageClassName": "local", "capacity": {"storage": "1"}},
        "status": {"phase": "Available"},
    }
    return snapshot


def user_of(*claims):
    return pod_info(pod("-".join(claims), **claiming(*claims)))


def test_each_waiting_claim_needs_a_volume_of_its_own_or_a_provisioner():
    snapshot = waiting(stored(), x="local", y="local", z="csi")
    assert verdict("VolumeBinding", claiming("x", "z"), snapshot) is None
    assert verdict("VolumeBinding", claiming("x", "y"), snapshot) == volumes.NOTHING_FREE


def test_only_a_claim_that_must_be_provisioned_needs_free_capacity():
    snapshot = waiting(stored(csi_drivers={"d": {"spec": {"storageCapacity": True}}}), x="csi")
    assert verdict("VolumeBinding", claiming("x"), snapshot) == volumes.NO_CAPACITY
    snapshot.storage.volumes["free"]["spec"]["storageClassName"] = "csi"
    assert verdict("VolumeBinding", claiming("x"), snapshot) is None


def test_a_reserved_volume_and_node_belong_to_one_pod_until_it_is_unreserved():
    snapshot = waiting(stored(), x="local", y="local", z="csi", other="csi")
    plugin, storage = volumes.VolumeBinding({}, Handle(snapshot)), snapshot.storage
    first, second, third, (here,) = (
        user_of("x", "z"),
        user_of("y"),
        user_of("other"),
        snapshot.nodes,
    )
    found = [plugin.reserve(each, here) for each in (first, second, third)]
    assert found == [None, volumes.NOTHING_FREE, None]
    assert [plugin.needs_pre_bind(each) for each in (first, second)] == [True, False]
    plugin.unreserve(second, "a")
    assert (storage.kept, storage.sent) == ({"free": "n/x"}, {"n/z": "a", "n/other": "a"})
    plugin.unreserve(first, "a")
    assert (storage.kept, storage.sent) == ({}, {"n/other": "a"})
    assert not plugin.needs_pre_bind(first)
    assert plugin.reserve(second, here) is None


def test_bound_claims_need_no_reservation_but_must_still_exist():
    snapshot = stored(bound("x"))
    plugin, (here,) = volumes.VolumeBinding({}, Handle(snapshot)), snapshot.nodes
    for each in (user_of(), user_of("x")):
        assert (plugin.reserve(each, here), plugin.needs_pre_bind(each)) == (None, False)
    assert plugin.reserve(user_of("y"), here).reasons == ('persistentvolumeclaim "y" not found',)


async def test_a_pod_is_bound_only_after_its_reserved_volumes_are():
    snapshot, bind, new = waiting(stored(), x="local"), AsyncMock(), user_of("x")
    plugin = volumes.VolumeBinding({}, Handle(snapshot, services=Mock(volumes=Mock(bind=bind))))
    without_binder = volumes.VolumeBinding({}, Handle(snapshot))
    for each in (plugin, without_binder):
        await each.pre_bind(new, "a")
        each.reserve(new, snapshot.nodes[0])
    with pytest.raises(BindFailed):
        await without_binder.pre_bind(new, "a")
    await plugin.pre_bind(new, "a")
    bind.assert_awaited_once_with(new, {"n/x": "free"})
    assert not plugin.needs_pre_bind(new)


@pytest.mark.parametrize(
    "name", ["VolumeBinding", "VolumeRestrictions", "VolumeZone", "NodeVolumeLimits"]
)
def test_a_volume_filter_is_skipped_for_a_pod_whose_volumes_it_does_not_restrict(name):
    assert verdict(name, {}, stored(csi_nodes={"a": {}})) is SKIP
    if name != "VolumeBinding":
        for snapshot in (stored(bound("x")), stored(bound("x", csi=None), csi_nodes={"a": {}})):
            assert verdict(name, claiming("x", "missing"), snapshot) is SKIP


def test_evictions_can_free_a_disk_a_claim_or_an_attachment():
    disk = {"volumes": [{"name": "v", "iscsi": {"iqn": "x"}}]}
    snapshot = stored(
        bound("taken", modes=["ReadWriteOncePod"]),
        bound("new"),
        beside=[pod("one", on="a", **disk), pod("two", on="a", **claiming("taken"))],
        csi_nodes={"a": {"spec": {"drivers": [{"name": "d", "allocatable": {"count": 1}}]}}},
    )
    assert verdict("VolumeRestrictions", disk, snapshot).resolvable
    assert verdict("VolumeRestrictions", claiming("taken"), snapshot).resolvable
    assert verdict("NodeVolumeLimits", claiming("new"), snapshot).resolvable


def test_a_claim_without_access_modes_is_not_exclusive():
    snapshot = stored(bound("x", modes=None), beside=[pod("old", on="a", **claiming("x"))])
    assert verdict("VolumeRestrictions", claiming("x"), snapshot) is SKIP


@pytest.mark.parametrize(
    ("kind", "field", "is_shareable"),
    [
        ("gcePersistentDisk", "pdName", True),
        ("awsElasticBlockStore", "volumeID", False),
        ("iscsi", "iqn", True),
        ("rbd", "image", True),
    ],
)
def test_only_the_same_disk_conflicts_and_most_kinds_allow_several_readers(
    kind, field, is_shareable
):
    def mounting(name, read_only):
        return {"volumes": [{"name": "v", kind: {field: name, "readOnly": read_only}}]}

    snapshot = stored(beside=[pod("old", on="a", **mounting("b", True))])
    specs = [*(mounting(name, False) for name in "abc"), mounting("b", True)]
    found = [verdict("VolumeRestrictions", each, snapshot) is None for each in specs]
    assert found == [True, False, True, is_shareable]


def test_ceph_images_are_the_same_if_they_share_any_monitor():
    def mounting(*monitors):
        return {"volumes": [{"name": "v", "rbd": {"image": "x", "monitors": monitors}}]}

    snapshot = stored(beside=[pod("idle", on="a"), pod("old", on="a", **mounting("1", "2"))])
    assert verdict("VolumeRestrictions", mounting("3", "2"), snapshot) == volume_limits.DISK_TAKEN


@pytest.mark.parametrize("prefix", ["topology.kubernetes.io", "failure-domain.beta.kubernetes.io"])
@pytest.mark.parametrize(("level", "other"), [("zone", "region"), ("region", "zone")])
def test_a_zone_never_stands_in_for_a_region(prefix, level, other):
    on = node("a", labels={f"topology.kubernetes.io/{other}": "1"})
    snapshot = stored(bound("x", {f"{prefix}/{level}": "1"}), on=on)
    assert verdict("VolumeZone", claiming("x"), snapshot) == volume_limits.OTHER_ZONE


@pytest.mark.parametrize("used", range(5))
@pytest.mark.parametrize("wanted", [1, 2, 3])
def test_claims_that_are_not_provisioned_yet_count_against_the_limit(used, wanted):
    old, new = [f"old-{n}" for n in range(used)], [f"new-{n}" for n in range(wanted)]
    snapshot = stored(bound("nfs", csi=None), beside=[pod("old", on="a", **claiming(*old, "nfs"))])
    waiting(snapshot, **dict.fromkeys(old + new, "csi"), classless="gone")
    snapshot.storage.claims["n/nfs"]["spec"]["storageClassName"] = "csi"
    spec = claiming("nfs", "missing", "classless", *new)
    for limit in (used + wanted - 1, used + wanted):
        drivers = [{"name": "d", "allocatable": {"count": limit}}]
        snapshot.storage.csi_nodes["a"] = {"spec": {"drivers": drivers}}
        found = verdict("NodeVolumeLimits", spec, snapshot)
        assert found == (volume_limits.TOO_MANY if limit < used + wanted else None)


def test_a_volume_that_is_both_mounted_and_attached_counts_once():
    source = {"persistentVolumeName": "old"}
    snapshot = stored(
        *map(bound, ("old", "new")),
        beside=[pod("old", on="a", **claiming("old"))],
        attachments={"old": {"spec": {"attacher": "d", "nodeName": "a", "source": source}}},
    )
    for limit, claim in ((1, "new"), (0, "old"), (2, "new")):
        drivers = [{"name": "d", "allocatable": {"count": limit}}]
        snapshot.storage.csi_nodes["a"] = {"spec": {"drivers": drivers}}
        assert bool(verdict("NodeVolumeLimits", claiming(claim), snapshot)) == (limit == 1)


@pytest.mark.parametrize("csi_node", [None, {}, {"spec": {}}, {"spec": {"drivers": [{}]}}])
def test_a_node_that_publishes_no_limit_takes_any_number_of_volumes(csi_node):
    snapshot = stored(bound("x"), csi_nodes={"a": csi_node})
    assert verdict("NodeVolumeLimits", claiming("x"), snapshot) is None
