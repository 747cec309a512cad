"""The cleanup deletes nothing that is not in the trash."""

import pytest
import trio

from k8slite.lab.objects.cleanup import Cleaner, describe_leftovers
from k8slite.lab.objects.cleanup_plan import RECLAIM_POLICY
from k8slite.lab.objects.ownership import ref_of
from k8slite.lab.objects.removal import PROVISIONED_BY
from tests.k8slite.lab.objects.test_cleanup import CONTROLLER, RUN, Cluster


@pytest.fixture
def cluster():
    return Cluster()


@pytest.mark.parametrize("is_last", [False, True])
async def test_a_volume_moves_to_the_trash_only_when_its_claim_is_gone(
    cluster, is_last, autojump_clock
):
    claim = cluster.add(RUN, "pvc/claim")
    claim["metadata"]["deletionTimestamp"] = "2030"  # a pod may still be writing to it
    volume = cluster.volume(CONTROLLER, claim, "Delete")
    cleaner = cluster.cleaner(keeps_retained=is_last)
    with trio.move_on_after(1):
        await cleaner.clean(*await cleaner.look())
    assert (volume["spec"][RECLAIM_POLICY], cluster.kept) == ("Retain", ["claim", "volume"])
    assert ref_of(volume) in cluster.now
    del cluster.now[ref_of(claim)]
    await cleaner.clean(*await cleaner.look())
    assert (cluster.now, cluster.kept[2:]) == ({}, ["claim ns/claim"])


async def test_no_volume_loses_its_claim_before_it_is_retained(cluster, autojump_clock):
    cluster.add(RUN, "toy/whose-operator-deletes-claims")
    cluster.volume(CONTROLLER, cluster.add(RUN, "pvc/claim"), "Delete")
    assert await cluster.clean()
    assert cluster.requests[0].patch["spec"] == {RECLAIM_POLICY: "Retain"}


@pytest.mark.parametrize("step", ["keep_objects", "move_unused_volume"])
async def test_whatever_the_trash_cannot_take_stays(cluster, step, autojump_clock):
    def fail(_):
        raise OSError("No space left on device")

    volume = cluster.volume(CONTROLLER, cluster.add(RUN, "pvc/claim"), "Delete")
    setattr(cluster, step, fail)
    assert not await cluster.clean()
    assert ref_of(volume) in cluster.now
    assert (cluster.requests == []) == (step == "keep_objects")


@pytest.mark.parametrize(
    "place", ["another driver", "/elsewhere/volume", "/nonexistent/volumes/.x"]
)
def test_a_volume_outside_the_cluster_stays_with_its_claim_and_namespace(cluster, place):
    cluster.add(RUN, "ns/ns")
    cluster.add(RUN, "cm/other")
    volume = cluster.volume(CONTROLLER, cluster.add(RUN, "pvc/claim"), "Delete")
    if place == "another driver":
        volume["metadata"]["annotations"] = {PROVISIONED_BY: "csi.example.com"}
    else:
        volume["spec"]["hostPath"]["path"] = place
    assert cluster.doomed() == "other"
    notes = describe_leftovers(cluster.plan(), {}, "config")
    assert "persistentvolume/volume (the trash cannot take the data" in next(notes)


async def test_the_time_for_copying_does_not_count_against_the_cleanup(cluster):
    cleaner = cluster.cleaner()
    deadlines = []
    with trio.move_on_after(3600) as cleaner.limit:
        await Cleaner._in_thread(cleaner, lambda: deadlines.append(cleaner.limit.deadline))
    assert deadlines == [float("inf")]
    assert cleaner.limit.deadline <= trio.current_time() + 3600
