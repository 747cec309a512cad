"""Restores a trash entry in a running cluster, without overwriting anything.

It copies, so the entry stays as it is, and an interrupted restore can be repeated.
"""

from __future__ import annotations

import contextlib
import enum
import json
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import PERSISTENT_VOLUME_CLAIMS, PERSISTENT_VOLUMES, PODS
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.host.user_namespace import as_root
from k8slite.cluster.state.layout import write_file
from k8slite.cluster.trash import (
    Entry,
    Keeper,
    KeptVolume,
    Origin,
    Trash,
    copy_directory,
    holds_files,
    run_utility,
)
from k8slite.controllers.execute import find
from k8slite.kubelet.volumes.volumes import claim_name
from k8slite.lab.objects import restoring
from k8slite.lab.objects.client import ManifestRefused, ObjectClient
from k8slite.lab.objects.impact import CLAIM
from k8slite.lab.objects.provenance import claim_reference
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.templates import of_kind
from k8slite.lab.objects.volume_origins import origin_of
from k8slite.lab.worlds.processes.world import open_process_world
from raftkv.base.starvation import stretched

REQUEST_SECONDS: Final = 30.0
NAME_LENGTH_MAX: Final = 240


class Outcome(enum.StrEnum):
    RESTORED = "restored"
    SKIPPED = "skipped"
    FAILED = "failed"


@attrs.frozen
class Restored:
    """What became of one volume or object."""

    name: str
    outcome: Outcome
    detail: str = ""


class _InUse(Exception):
    """A pod still uses the volume that was to be replaced."""


def restore(
    trash: Trash,
    entry: Entry,
    tell: Callable[[Restored], None],
    *,
    volumes_only: bool = False,
    replaces: bool = False,
) -> None:
    """Restore an entry, and `tell` each result. Raises WorldError and OSError.

    With `replaces`, the newer files on a volume go to the trash to make room.
    """
    objects = trash.objects_of(entry)

    async def main() -> None:
        async with world.open_api(2) as client:
            restorer = _Restorer(trash, entry, objects, client, tell, replaces)
            await restorer.run(volumes_only=volumes_only)

    with open_process_world(trash.layout) as world:
        trio.run(main)


def export(
    trash: Trash,
    entry: Entry,
    tell: Callable[[Restored], None],
    *,
    directory: Path,
    volumes_only: bool = False,
) -> None:
    """Copy an entry to a new directory, which only the user can read. Raises OSError."""
    objects = [] if volumes_only else trash.objects_of(entry)
    directory.mkdir(mode=0o700, parents=True)
    for volume in entry.volumes:
        origin = volume.origin
        kind = "emptyDir" if origin.pod else "snapshot" if origin.is_snapshot else "claim"
        target = directory / "_".join(
            filter(None, (kind, origin.namespace, origin.pod, origin.name))
        )
        copy = "cp", "-R", "--no-target-directory", "--preserve=timestamps,links"
        as_root(partial(run_utility, *copy, volume.files, target))
        tell(Restored(str(origin), Outcome.RESTORED, f"in {target}"))
    if objects:
        wanted = [obj for obj in objects if not restoring.is_derived(obj)]
        manifests = list(map(restoring.manifest_of, restoring.in_order(wanted)))
        target = directory / "objects.json"
        document = {"apiVersion": "v1", "kind": "List", "items": manifests}
        write_file(target, json.dumps(document, indent=2).encode(), 0o600)
        tell(Restored("objects", Outcome.RESTORED, f"in {target}"))


@attrs.define
class _Restorer:
    _trash: Trash
    _entry: Entry
    _objects: Sequence[Obj]
    _client: Client
    _tell: Callable[[Restored], None]
    _replaces: bool
    _created: list[tuple[Obj, Obj]] = attrs.Factory(list)
    """Each restored object, as it was in the trash and as it is now."""

    async def run(self, *, volumes_only: bool) -> None:
        volumes = [*self._entry.volumes, *await self._volumes_left_behind()]
        for namespace in of_kind(self._objects, "Namespace"):
            await self._restore_object(namespace)
        for number, volume in enumerate(volumes):
            async with self._reporting(str(volume.origin)):
                await self._restore_volume(volume, number)
        if volumes_only:
            return
        done = [*of_kind(self._objects, "Namespace"), *self._provisioned().values()]
        done += filter(None, (self._old_claim(volume.origin) for volume in volumes))
        for obj in restoring.in_order([obj for obj in self._objects if obj not in done]):
            await self._restore_object(obj)
        await self._restore_owners()

    @contextlib.asynccontextmanager
    async def _reporting(self, name: str) -> AsyncIterator[None]:
        """Report an error, so that the other volumes and objects are still restored."""
        try:
            yield
        except trio.TooSlowError:
            self._tell(Restored(name, Outcome.FAILED, "the API server does not accept it in time"))
        except (ManifestRefused, _InUse, OSError, *REQUEST_ERRORS) as error:
            self._tell(Restored(name, Outcome.FAILED, str(error).removeprefix(f"{name}: ")))

    def _provisioned(self) -> dict[Origin, Obj]:
        """Return the entry's volumes that were provisioned for its claims."""
        return {
            origin: volume
            for volume in of_kind(self._objects, "PersistentVolume")
            if meta.name(volume) == f"pvc-{claim_reference(volume).get('uid')}"
            if (origin := origin_of(volume, self._trash.layout))
        }

    def _old_claim(self, origin: Origin) -> Obj | None:
        claims = of_kind(self._objects, CLAIM)
        return next((c for c in claims if f"pvc-{meta.uid(c)}" == origin.directory.name), None)

    async def _volumes_left_behind(self) -> list[KeptVolume]:
        """Find the volumes that an interrupted cleanup has released, but not yet moved."""
        moved = {volume.origin for volume in self._entry.volumes}
        found = []
        for origin, volume in self._provisioned().items():
            if origin not in moved and origin.directory.is_dir():
                async with self._reporting(str(origin)):
                    claim = await self._find_claim(origin.namespace, origin.name)
                    if not claim or meta.uid(claim) != claim_reference(volume)["uid"]:
                        found.append(KeptVolume(origin, origin.directory))
        return found

    # Volumes

    async def _restore_volume(self, volume: KeptVolume, number: int) -> None:
        origin = volume.origin
        is_there = origin.directory.is_dir() and origin.directory != volume.files
        detail = "in place"
        if origin.is_snapshot:
            await _copy_unless_there(volume.files, origin.directory)
        elif is_there and await trio.to_thread.run_sync(_is_empty, origin.directory):
            await _copy_into(volume.files, origin.directory)
        elif is_there and self._replaces:
            await self._require_unused(origin)
            keeper = Keeper(self._trash, "restore")
            await trio.to_thread.run_sync(keeper.empty_volume, origin)
            await _copy_into(volume.files, origin.directory)
            detail = f"in place; its newer files are in trash entry {keeper.id}"
        else:
            detail = f"as claim {await self._restore_as_claim(volume, number)}"
            if is_there:
                detail += ", because the volume has newer files (see --replace)"
        self._tell(Restored(str(origin), Outcome.RESTORED, detail))

    async def _require_unused(self, origin: Origin) -> None:
        if origin.pod:
            raise _InUse("an emptyDir cannot be replaced while its pod exists: leave out --replace")
        with trio.fail_after(stretched(REQUEST_SECONDS)):
            pods = (await self._client.list(PODS, origin.namespace)).items
        for pod in pods:
            claims = (claim_name(pod, volume) for volume in pod["spec"].get("volumes") or ())
            has_ended = pod.get("status", {}).get("phase") in ("Succeeded", "Failed")
            if origin.name in claims and not has_ended:
                raise _InUse(f"{label_of(pod)} uses it: scale its workload to 0, and try again")

    async def _restore_as_claim(self, kept: KeptVolume, number: int) -> str:
        """Copy files to a new volume, and return its claim as NAMESPACE/NAME."""
        origin = kept.origin
        directory = self._trash.layout.volumes / f"pvc-restored-{self._entry.id}-{number}"
        with trio.fail_after(stretched(REQUEST_SECONDS)):
            earlier = await find(self._client, PERSISTENT_VOLUMES, None, directory.name)
        if earlier and (reference := claim_reference(earlier)):
            return f"{reference['namespace']}/{reference['name']}"
        old = self._old_claim(origin)
        current = None if origin.pod else await self._find_claim(origin.namespace, origin.name)
        name = origin.name
        if not old or (current and current["spec"].get("volumeName") != directory.name):
            prefix = f"{origin.pod}-{origin.name}" if origin.pod else origin.name
            name = f"{prefix[:NAME_LENGTH_MAX].rstrip('.')}-{self._entry.id}"
        key = meta.make_key(origin.namespace, name)
        old_volume = self._provisioned().get(origin)
        claim, volume = restoring.claim_and_volume(key, directory, old or current, old_volume)

        await _copy_unless_there(kept.files, directory)
        await self._create(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": origin.namespace}}
        )
        created = await self._create(claim)
        await self._create(volume)
        if old and created and name == origin.name:
            self._created.append((old, created))
        return key

    async def _find_claim(self, namespace: str, name: str) -> Obj | None:
        with trio.fail_after(stretched(REQUEST_SECONDS)):
            return await find(self._client, PERSISTENT_VOLUME_CLAIMS, namespace, name)

    # Objects

    async def _restore_object(self, obj: Obj) -> None:
        name = label_of(obj)
        if restoring.is_derived(obj):
            return
        if of_kind([obj], *restoring.TASKS):
            self._tell(
                Restored(name, Outcome.SKIPPED, "it would run again; --to saves its manifest")
            )
            return
        async with self._reporting(name):
            if created := await self._create(restoring.manifest_of(obj)):
                self._created.append((obj, created))
                self._tell(Restored(name, Outcome.RESTORED))
            else:
                self._tell(Restored(name, Outcome.SKIPPED, "an object with this name exists"))

    async def _restore_owners(self) -> None:
        new_uids = {meta.uid(old): meta.uid(new) for old, new in self._created}
        for old, new in self._created:
            if owners := restoring.owners_of(old, new_uids):
                async with self._reporting(label_of(new)):
                    with trio.fail_after(stretched(REQUEST_SECONDS)):
                        await ObjectClient(self._client).set_owners(new, owners)

    async def _create(self, obj: Obj) -> Obj | None:
        with trio.fail_after(stretched(REQUEST_SECONDS)):
            return await ObjectClient(self._client).create(obj)


def _is_empty(directory: Path) -> bool:
    """Whether a volume has no files. It may belong to a container's user, so root has to look."""

    def require_empty() -> None:
        if holds_files(directory):
            raise FileExistsError(directory)

    try:
        as_root(require_empty)
    except OSError:
        return False
    return True


async def _copy_unless_there(files: Path, directory: Path) -> None:
    if not await trio.Path(directory).exists():
        await trio.to_thread.run_sync(as_root, partial(copy_directory, files, directory))


async def _copy_into(files: Path, directory: Path) -> None:
    """Fill a directory that pods may have mounted. A file that appears meanwhile wins."""

    def copy() -> None:
        run_utility("cp", "-a", "--no-clobber", f"{files}/.", directory)
        run_utility("sync", "-f", directory)

    await trio.to_thread.run_sync(as_root, copy)
