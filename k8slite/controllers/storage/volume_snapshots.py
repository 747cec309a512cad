"""Takes snapshots of the built-in provisioner's volumes.

Does for them what the snapshot controller and the CSI snapshotter do for CSI volumes, with the same
custom resources (`examples/snapshots`). A VolumeSnapshot gets a VolumeSnapshotContent, which stands
for the copy. Plans are pure. Objects are read from the API server and not from caches: they are
few, and a stale one could cost data.

Source: kubernetes.io/docs/concepts/storage/volume-snapshots
"""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, Kind
from k8slite.api.meta import Obj, deleting, name, namespace, uid
from k8slite.api.values import quantity
from k8slite.client.api import Api
from k8slite.client.informer import Informer
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Create, Update, delete
from k8slite.controllers.context import Context
from k8slite.controllers.custom_kinds import CustomKinds, follow
from k8slite.controllers.execute import carry_out, find
from k8slite.controllers.storage import volume_protection
from k8slite.controllers.storage.volume_binder import PROVISIONED_BY
from k8slite.controllers.volume_provider import NAME, RETRY_SECONDS, VolumeProvider

GROUP: Final = "snapshot.storage.k8s.io"
SNAPSHOTS: Final = Kind(GROUP, "v1", "VolumeSnapshot", "volumesnapshots")
CONTENTS: Final = Kind(
    GROUP, "v1", "VolumeSnapshotContent", "volumesnapshotcontents", namespaced=False
)
CLASSES: Final = Kind(GROUP, "v1", "VolumeSnapshotClass", "volumesnapshotclasses", namespaced=False)
IS_DEFAULT: Final = "snapshot.storage.kubernetes.io/is-default-class"
FINALIZER: Final = "k8slite.io/snapshot-protection"
HANDLE_PREFIX: Final = "snapshot-"


def is_ours(volume: Obj) -> bool:
    """Return whether the built-in provisioner has made this PersistentVolume."""
    return meta.annotations(volume).get(PROVISIONED_BY) == NAME


def plan_content(snapshot: Obj, volume: Obj, classes: Sequence[Obj]) -> list[Action]:
    """Create the content for a new snapshot of one of our volumes."""
    wanted = snapshot["spec"].get("volumeSnapshotClassName")
    fitting = [
        each
        for each in classes
        if each["driver"] == NAME
        and (name(each) == wanted if wanted else meta.annotations(each).get(IS_DEFAULT) == "true")
    ]
    if len(fitting) != 1:
        which = f'VolumeSnapshotClass "{wanted}"' if wanted else "one default VolumeSnapshotClass"
        return _failed(SNAPSHOTS, snapshot, f"needs {which} with the driver {NAME}")
    if not _is_held(snapshot):
        return _protect(SNAPSHOTS, snapshot)
    content = {
        "apiVersion": CONTENTS.api_version,
        "kind": CONTENTS.kind,
        "metadata": {"name": _content_name(snapshot), "finalizers": [FINALIZER]},
        "spec": {
            "driver": NAME,
            "deletionPolicy": fitting[0]["deletionPolicy"],
            "volumeSnapshotClassName": name(fitting[0]),
            "source": {"volumeHandle": name(volume)},
            "sourceVolumeMode": "Filesystem",
            "volumeSnapshotRef": _reference(snapshot),
        },
    }
    return [Create(CONTENTS, content)]


def plan_binding(snapshot: Obj, content: Obj | None) -> list[Action]:
    """Return the next step for a snapshot and the content that `content_of` has found for it."""
    if deleting(snapshot):
        release = _protect(SNAPSHOTS, snapshot)
        if content is not None and content["spec"]["deletionPolicy"] == "Delete":
            return [delete(CONTENTS, content), *release]
        return release
    if content is None:
        lost = _is_held(snapshot)
        return _failed(SNAPSHOTS, snapshot, "VolumeSnapshotContent is missing") if lost else []
    if not _is_held(snapshot):
        return _protect(SNAPSHOTS, snapshot)
    if not content["spec"]["volumeSnapshotRef"].get("uid"):
        spec = {**content["spec"], "volumeSnapshotRef": _reference(snapshot)}
        return [Update(CONTENTS, {**content, "spec": spec})]
    taken = content.get("status") or {}
    status = {
        "boundVolumeSnapshotContentName": name(content),
        "readyToUse": taken.get("readyToUse", False),
    }
    if "error" in taken:
        status["error"] = taken["error"]
    if "creationTime" in taken:
        status["creationTime"] = meta.format_time(taken["creationTime"] / 1e9)
    if "restoreSize" in taken:
        status["restoreSize"] = quantity.like(Decimal(taken["restoreSize"]), "1Gi")
    return _report(SNAPSHOTS, snapshot, status)


def _content_name(snapshot: Obj) -> str:
    given: str = snapshot["spec"]["source"].get("volumeSnapshotContentName", "")
    return given or f"snapcontent-{uid(snapshot)}"


def _reference(snapshot: Obj) -> Obj:
    where = {"namespace": namespace(snapshot), "name": name(snapshot), "uid": uid(snapshot)}
    return {"apiVersion": SNAPSHOTS.api_version, "kind": SNAPSHOTS.kind, **where}


def _belongs(content: Obj, snapshot: Obj) -> bool:
    """Return whether a snapshot and its content refer to each other.

    Without this check, a user could restore snapshots from other namespaces.
    """
    reference = content["spec"]["volumeSnapshotRef"]
    return (
        name(content) == _content_name(snapshot)
        and _snapshot_key(content) == meta.key(snapshot)
        and reference.get("uid", "") in ("", uid(snapshot))
    )


def _snapshot_key(content: Obj) -> str:
    reference = content["spec"]["volumeSnapshotRef"]
    return meta.make_key(reference.get("namespace"), reference.get("name", ""))


def _handle(content: Obj) -> str:
    """Return the provider's name of the copy."""
    given: str = content["spec"]["source"].get("snapshotHandle", "")
    return given or HANDLE_PREFIX + uid(content)


def _is_held(obj: Obj) -> bool:
    return FINALIZER in (obj["metadata"].get("finalizers") or ())


def _protect(kind: Kind, obj: Obj) -> list[Action]:
    """Add our finalizer, or remove it if the object is being deleted."""
    return volume_protection.plan(kind, obj, FINALIZER, in_use=False)


def _report(kind: Kind, obj: Obj, status: Obj) -> list[Action]:
    return (
        [] if obj.get("status") == status else [Update(kind, {**obj, "status": status}, "status")]
    )


def _failed(kind: Kind, obj: Obj, message: str) -> list[Action]:
    status = {**(obj.get("status") or {}), "readyToUse": False, "error": {"message": message}}
    return _report(kind, obj, status)


async def volume_of(api: Api, claim_key: str) -> Obj | None:
    """Return the volume of a claim, if it is bound. Raises REQUEST_ERRORS."""
    claim = await find(api, PERSISTENT_VOLUME_CLAIMS, *meta.split_key(claim_key))
    if claim is None or (claim.get("status") or {}).get("phase") != "Bound":
        return None
    volume = await find(api, PERSISTENT_VOLUMES, None, claim["spec"].get("volumeName", ""))
    bound = volume is not None and (volume["spec"].get("claimRef") or {}).get("uid") == uid(claim)
    return volume if bound else None


async def content_of(api: Api, snapshot: Obj) -> Obj | None:
    """Return the content of a snapshot, if it has one of our driver. Raises REQUEST_ERRORS."""
    content = await find(api, CONTENTS, None, _content_name(snapshot))
    ours = content is not None and content["spec"]["driver"] == NAME and _belongs(content, snapshot)
    return content if ours else None


async def run_local_snapshotter(context: Context) -> None:
    """Take snapshots until cancelled. Returns immediately if there is no volume provider."""
    if context.volumes is not None:
        await _Snapshotter(context, context.volumes).run()


class _Snapshotter:
    def __init__(self, context: Context, provider: VolumeProvider) -> None:
        self._context = context
        self._api = context.api
        self._provider = provider
        self._recorder = context.recorder(NAME)
        self._queue: WorkQueue[tuple[Kind, str]] = WorkQueue()
        self._following: dict[str, trio.CancelScope] = {}
        self._informers: dict[Kind, Informer] = {}

    async def run(self) -> None:
        CustomKinds(self._context, self._defined, self._undefined)
        await self._context.run_workers(
            "local-snapshotter", self._queue, self._reconcile, object_of=self._object_of
        )

    def _defined(self, defined: Kind) -> None:
        kind = next((k for k in (SNAPSHOTS, CONTENTS) if k.resource == defined.resource), None)
        if kind is not None:
            informer, self._following[kind.resource] = follow(self._context, kind)
            self._informers[kind] = informer
            informer.add_handler(
                lambda old, new: self._queue.add((kind, meta.key(new or old or {})))
            )

    def _object_of(self, item: tuple[Kind, str]) -> Obj | None:
        return self._informers[item[0]].get(item[1])

    def _undefined(self, kind: Kind, _: bool) -> None:
        if scope := self._following.pop(kind.resource, None):
            scope.cancel()

    async def _reconcile(self, item: tuple[Kind, str]) -> float | None:
        kind, key = item
        obj = await find(self._api, kind, *meta.split_key(key))
        if obj is None:
            return None
        actions, waits = await (self._snapshot if kind is SNAPSHOTS else self._content)(obj)
        await carry_out(self._api, self._recorder, actions)
        return RETRY_SECONDS if waits else None

    async def _snapshot(self, snapshot: Obj) -> tuple[list[Action], bool]:
        """Return the next step, and whether it waits for something that is not watched."""
        content = await content_of(self._api, snapshot)
        claim = snapshot["spec"]["source"].get("persistentVolumeClaimName")
        was_taken = "boundVolumeSnapshotContentName" in (snapshot.get("status") or {})
        if content or was_taken or not claim or deleting(snapshot):
            return plan_binding(snapshot, content), False
        volume = await volume_of(self._api, meta.make_key(namespace(snapshot), claim))
        if volume is None or not is_ours(volume):
            return [], volume is None
        return plan_content(snapshot, volume, (await self._api.list(CLASSES)).items), True

    async def _content(self, content: Obj) -> tuple[list[Action], bool]:
        if content["spec"]["driver"] != NAME:
            return [], False
        self._queue.add((SNAPSHOTS, _snapshot_key(content)))
        if not _handle(content).startswith(HANDLE_PREFIX):
            return _failed(CONTENTS, content, f"{_handle(content)} is not a snapshot"), False
        try:
            if not deleting(content):
                return _protect(CONTENTS, content) or await self._take(content), False
            snapshot = await find(self._api, SNAPSHOTS, *meta.split_key(_snapshot_key(content)))
            if snapshot is not None and _belongs(content, snapshot) and not deleting(snapshot):
                return [], True
            if content["spec"]["deletionPolicy"] == "Delete":
                await self._provider.delete(_handle(content))
            return _protect(CONTENTS, content), False
        except OSError as error:
            return _failed(CONTENTS, content, str(error)), True

    async def _take(self, content: Obj) -> list[Action]:
        if (content.get("status") or {}).get("readyToUse"):
            return []
        status: Obj = {"readyToUse": True, "snapshotHandle": _handle(content)}
        if source := content["spec"]["source"].get("volumeHandle"):
            status["creationTime"] = int(self._context.host.now() * 1e9)
            if volume := await find(self._api, PERSISTENT_VOLUMES, None, source):
                status["restoreSize"] = quantity.value(volume["spec"]["capacity"]["storage"])
            await self._provider.create(_handle(content), source)
        return _report(CONTENTS, content, status)
