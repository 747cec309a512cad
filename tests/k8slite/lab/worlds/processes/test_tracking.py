"""A tracked run gives the cleanup its own identity and its own rules."""

import contextlib
from types import SimpleNamespace

import pytest

from k8slite.cluster.state.creation_log import RUNS_GROUP
from k8slite.lab.objects.cleanup import Cleaner
from k8slite.lab.worlds.processes import tracking
from tests.k8slite.lab.objects.test_cleanup import CONTROLLER, LAYOUT, Cluster


def user_of(run):
    return {"username": "admin", "groups": [RUNS_GROUP, run.provenance.group]}


@pytest.fixture
def start(monkeypatch):
    """Start a run on a fake cluster. Its cleanup records its plan instead of deleting."""
    cluster = Cluster()

    async def inventory(cleaner):
        cleaner._kinds = cluster.kinds
        return cluster.now

    async def clean(cleaner, now, plan):
        cluster.deleted = [obj["metadata"]["name"] for obj in plan.delete]

    world = SimpleNamespace(
        spec=SimpleNamespace(controllers="", api_only=False, upstream=False),
        open_api=lambda connections: contextlib.nullcontext(),
        is_on_node=None,
    )
    monkeypatch.setattr(tracking, "open_process_world", lambda _: contextlib.nullcontext(world))
    monkeypatch.setattr(Cleaner, "inventory", inventory)
    monkeypatch.setattr(Cleaner, "clean", clean)

    def start(is_last):
        run = tracking.TrackedRun(LAYOUT, lambda note: None, is_last=is_last)
        run._records = list
        cluster.provenance = run.provenance
        return run, cluster

    return start


def test_a_run_deletes_no_object_of_a_concurrent_run(start):
    other, _ = start(is_last=True)
    run, cluster = start(is_last=True)
    cluster.add(user_of(other), "cm/theirs")
    cluster.add(user_of(run), "cm/ours")
    assert (run.clean(), cluster.deleted) == ("", ["ours"])


@pytest.mark.parametrize(("is_last", "deleted"), [(True, ["claim"]), (False, ["claim", "volume"])])
def test_a_retained_volume_is_deleted_only_if_another_run_follows(start, is_last, deleted):
    run, cluster = start(is_last)
    cluster.volume(CONTROLLER, cluster.add(user_of(run), "pvc/claim"), "Retain")
    assert (run.clean(), cluster.deleted) == ("", deleted)
