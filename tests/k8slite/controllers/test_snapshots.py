"""Snapshots and clones of the built-in provisioner's volumes."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import attrs
import pytest
import yaml
from trio.testing import MockClock

from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS, EVENTS, NODES, PERSISTENT_VOLUME_CLAIMS
from k8slite.api.meta import Obj, name
from k8slite.controllers.storage.volume_binder import SELECTED_NODE
from k8slite.controllers.storage.volume_snapshots import CLASSES, CONTENTS, SNAPSHOTS
from k8slite.controllers.volume_provider import NAME
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.controllers.memory_volumes import MemoryVolumes
from tests.k8slite.controllers.objects import meta_of, node
from tests.k8slite.controllers.storms import Scenario, run_scenario
from tests.k8slite.controllers.test_volumes import BINDER, claim

EXAMPLE = Path(__file__).parents[3] / "examples/snapshots/definitions.yaml"
DEFINITIONS = list(yaml.safe_load_all(EXAMPLE.read_text()))
PROVIDER = MemoryVolumes()
ORIGINAL = "pvc-uid-of-data"


def add_claim(api: FakeApi, own: str, source: Obj | None = None, size: str = "1Gi") -> None:
    obj = claim(own, size, "standard", dataSourceRef=source)
    obj["metadata"]["annotations"] = {SELECTED_NODE: "node-1"}
    api.add(PERSISTENT_VOLUME_CLAIMS, obj)


def add_snapshot(api: FakeApi, own: str, of_class: str = "delete", content: str = "") -> None:
    source = (
        {"volumeSnapshotContentName": content} if content else {"persistentVolumeClaimName": "data"}
    )
    spec = {"source": source, "volumeSnapshotClassName": of_class}
    api.add(SNAPSHOTS, {"metadata": meta_of(own), "spec": spec})


def from_snapshot(own: str) -> Obj:
    return {"apiGroup": SNAPSHOTS.group, "kind": SNAPSHOTS.kind, "name": own}


def arrange(api: FakeApi) -> None:
    PROVIDER.data = {ORIGINAL: "early"}
    for each in DEFINITIONS:
        established = [{"type": "Established", "status": "True"}]
        status = {"conditions": established, "acceptedNames": each["spec"]["names"]}
        api.add(CUSTOM_RESOURCE_DEFINITIONS, {**each, "status": status})
    for policy in ("Delete", "Retain"):
        api.add(
            CLASSES,
            {"metadata": {"name": policy.lower()}, "driver": NAME, "deletionPolicy": policy},
        )
    api.add(NODES, node("node-1"))
    add_claim(api, "data")
    add_snapshot(api, "kept")
    add_snapshot(api, "dropped")
    add_snapshot(api, "retained", "retain")


def restore_and_delete(api: FakeApi) -> None:
    PROVIDER.data[ORIGINAL] = "late"
    add_claim(api, "restored", from_snapshot("kept"))
    add_claim(api, "clone", {"kind": "PersistentVolumeClaim", "name": "data"})
    for own in ("n/dropped", "n/retained"):
        api.change(SNAPSHOTS, own, lambda o: o["metadata"].update(deletionTimestamp=api.now()))


def outcome(api: FakeApi) -> Any:
    return (
        {own: data for own, data in PROVIDER.data.items() if own.startswith("pvc-")},
        [data for own, data in PROVIDER.data.items() if own.startswith("snapshot-")],
        {name(each): each["status"].get("restoreSize") for each in api.all(SNAPSHOTS)},
        sorted(map(name, api.all(CONTENTS))),
    )


SCENARIO = Scenario(
    name="snapshots",
    controllers=(*BINDER, "local-snapshotter-controller"),
    arrange=arrange,
    act=restore_and_delete,
    outcome=outcome,
    settle_seconds=120,
    config={"volumes": PROVIDER},
)


async def after(act: Callable[[FakeApi], object]) -> FakeApi:
    api: FakeApi = (
        await run_scenario(attrs.evolve(SCENARIO, act=act, outcome=lambda api: api))
    ).outcome
    return api


async def test_restored_cloned_deleted_and_retained(autojump_clock: MockClock) -> None:
    assert outcome(await after(restore_and_delete)) == (
        {ORIGINAL: "late", "pvc-uid-of-restored": "early", "pvc-uid-of-clone": "late"},
        ["early", "early"],
        {"kept": "1Gi"},
        ["snapcontent-uid-of-kept", "snapcontent-uid-of-retained"],
    )


@pytest.mark.parametrize(
    ("source", "size", "warning"),
    [
        (from_snapshot("missing"), "1Gi", "is not a ready snapshot"),
        (from_snapshot("thief"), "1Gi", "is not a ready snapshot"),
        (from_snapshot("kept"), "1Mi", "is less than the size"),
        ({"kind": "PersistentVolumeClaim", "name": "missing"}, "1Gi", "is not bound"),
        ({"apiGroup": "example.com", "kind": "Populated", "name": "data"}, "1Gi", ""),
    ],
)
async def test_a_claim_waits_rather_than_being_empty(
    source: Obj, size: str, warning: str, autojump_clock: MockClock
) -> None:
    def act(api: FakeApi) -> None:
        add_snapshot(api, "thief", content="snapcontent-uid-of-kept")
        add_claim(api, "copy", source, size)

    api = await after(act)
    assert api.read(PERSISTENT_VOLUME_CLAIMS, "n/copy")["status"]["phase"] == "Pending"
    said = " ".join(
        e["message"]
        for e in api.all(EVENTS)
        if e["reason"] == "ProvisioningFailed" and e["involvedObject"]["name"] == "copy"
    )
    assert warning in said if warning else not said


async def test_a_retained_copy_can_be_imported(autojump_clock: MockClock) -> None:
    def act(api: FakeApi) -> None:
        PROVIDER.data["snapshot-old"] = "ancient"
        spec = {
            "driver": NAME,
            "deletionPolicy": "Retain",
            "source": {"snapshotHandle": "snapshot-old"},
            "volumeSnapshotRef": {"namespace": "n", "name": "imported"},
        }
        add_snapshot(api, "imported", content="old")
        api.add(CONTENTS, {"metadata": {"name": "old"}, "spec": spec})
        add_claim(api, "copy", from_snapshot("imported"))

    assert (await after(act)).read(SNAPSHOTS, "n/imported")["status"]["readyToUse"]
    assert PROVIDER.data["pvc-uid-of-copy"] == "ancient"


async def test_failures_are_in_the_status(autojump_clock: MockClock) -> None:
    def act(api: FakeApi) -> None:
        del PROVIDER.data[ORIGINAL]
        add_snapshot(api, "failed")
        add_snapshot(api, "classless", "gold")

    api = await after(act)
    assert "no volume" in api.read(SNAPSHOTS, "n/failed")["status"]["error"]["message"]
    assert '"gold"' in api.read(SNAPSHOTS, "n/classless")["status"]["error"]["message"]
