"""Writes the backup of a running cluster.

The file is written under a hidden name beside its target, read back, and then renamed. A backup
that fails or is killed leaves the target as it was, and the next one replaces the hidden file.
"""

from __future__ import annotations

import contextlib
import fcntl
import functools
import os
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO, Final

import attrs

from k8slite.apiserver.store.base import Item
from k8slite.cloud import disks
from k8slite.cluster.backup import archive, node_disks, objects, settings, trees
from k8slite.cluster.backup.contents import Contents, encryption_in, read_contents, unreadable
from k8slite.cluster.backup.manifest import Manifest
from k8slite.cluster.backup.reading import CannotRead, read_objects, read_snapshot
from k8slite.cluster.host import user_namespace
from k8slite.cluster.nodes import machines
from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state import lock, plane_files
from k8slite.cluster.state.config_files import ConfigFile
from k8slite.cluster.state.layout import Layout
from raftkv.base.own_files import ForeignFile, check_replaceable, head_of

GZIP: Final = b"\x1f\x8b"

TRANSIENT: Final = ("temporary", "locks", "used")
"""The directories of the image store that only concern running processes."""


class CannotSave(Exception):
    """A backup cannot be written; the message is for the user."""


@attrs.frozen
class Saved:
    manifest: Manifest
    objects: int
    size: int
    notes: list[str] = attrs.field(factory=list)


def save(
    layout: Layout,
    path: Path,
    version: str,
    *,
    volumes: bool = False,
    images: bool = False,
    step: Callable[[str], None] = lambda words: None,
) -> Saved:
    """Write a backup, reporting each stage to `step`. Raises CannotSave or OSError."""
    with _operation_lock(layout), _replacing(path) as file:
        spec, place = layout.read()
        step("objects")
        revision, items, stored = _read_store(layout, spec, place)
        try:
            chosen, notes = settings.choose(layout, spec, functools.partial(_fits, items))
            named, config = settings.gather(spec, chosen)
        except (OSError, ValueError) as error:
            raise CannotSave(f"a file that a flag of `up` named cannot be read: {error}") from error
        if spec.endpoint:
            config[plane_files.SAVED] = plane_files.saved_path(layout).read_bytes()
            images |= bool(spec.load_image)  # the restored cluster cannot start without them
        manifest = Manifest(
            version=version,
            created=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
            directory=str(layout.root),
            spec=named,
            place=place,
            revision=revision,
            deleted_machines=sorted(machines.deleted(layout)),
            volumes=volumes,
            images=images,
        )
        files = {archive.MANIFEST: manifest.to_bytes(), **stored}
        files |= _files_in(layout.pki, "pki")
        files |= {f"config/{name}": data for name, data in config.items()}
        for node in machines.node_names(spec):
            files |= _files_in(layout.node(node) / "manifests", f"manifests/{node}")

        def write() -> None:
            with archive.open_writer(file) as writer:
                for name, data in files.items():
                    writer.add_file(name, data)
                if volumes:
                    step("volumes")
                    if not layout.is_running():  # after a crash, some may still be on their disks
                        disks.release_all(disks.home_of(layout.volumes))
                    trees.pack(writer, layout.volumes, lambda name: not name.startswith("."))
                    node_disks.pack(writer, layout, spec)
                if images:
                    step("images")
                    trees.pack(writer, layout.images, lambda name: name not in TRANSIENT)

        if volumes or images:
            user_namespace.as_root(write)  # containers make files of other users
        else:
            write()
        step("verifying")
        contents = _verify(file, spec, items)
        if volumes and (devices := contents.volumes_on_devices()):
            notes = [*notes, f"volumes on block devices are not included: {', '.join(devices)}"]
        return Saved(manifest, contents.count, os.fstat(file.fileno()).st_size, notes)


def _read_store(
    layout: Layout, spec: ClusterSpec, place: Place
) -> tuple[int, list[Item], dict[str, bytes]]:
    """Return the store's revision, the objects that k8slite can verify, and the archive's entry."""
    try:
        if spec.upstream:
            revision, snapshot = read_snapshot(layout, spec)
            return revision, [], {archive.SNAPSHOT: snapshot}
        revision, items = read_objects(layout, spec, place)
    except CannotRead as error:
        raise CannotSave(str(error)) from error
    return revision, items, {archive.OBJECTS: objects.encode(items)}


def _fits(items: list[Item], option: str, file: ConfigFile) -> bool:
    """Whether the objects can be read with this version of a file."""
    return option != "encryption_provider_config" or not unreadable(items, encryption_in(file.data))


def _verify(file: BinaryIO, spec: ClusterSpec, items: list[Item]) -> Contents:
    """Read the archive as `restore` does. Raises CannotSave, OSError."""
    try:
        contents = read_contents(file, sys.maxsize)
    except archive.BadBackup as error:
        raise CannotSave(f"it could not have been restored: {error}") from error
    if contents.items != items:
        raise CannotSave("the objects in the file are not those that were written: check the disk")
    if lost := unreadable(contents.items, contents.encryption):
        advice = "delete them from the store"
        if spec.encryption_provider_config:
            advice = (
                f"add the keys that they were written with to {spec.encryption_provider_config}, "
                f"and run `k8slite restart apiserver --name {spec.name}`"
            )
        raise CannotSave(
            f"{len(lost)} of its objects cannot be read with the configuration that it uses "
            f"({', '.join(lost[:3])}{', ...' if len(lost) > 3 else ''}): {advice}"
        )
    return contents


def _operation_lock(layout: Layout) -> lock.Lock:
    try:
        return lock.take(layout.operation_lock)
    except lock.Held as error:
        raise CannotSave(
            f"another command (process {error.pid}) is changing or saving the cluster: try again "
            "when it has ended"
        ) from error


def _files_in(directory: Path, prefix: str) -> dict[str, bytes]:
    paths = sorted(directory.glob("[!.]*"))
    small = (p for p in paths if p.is_file() and p.stat().st_size <= archive.FILE_BYTES_MAX)
    return {f"{prefix}/{path.name}": path.read_bytes() for path in small}


@contextlib.contextmanager
def _replacing(path: Path) -> Iterator[BinaryIO]:
    """A new file for its owner only, which replaces `path` if the block succeeds."""
    path = path.resolve()
    if path.exists() and not path.is_file():
        raise CannotSave(f"{path} is not a regular file: give the name of the file to write")
    partial = path.with_name(f".{path.name[-200:]}.partial")
    try:
        check_replaceable(path, "a backup of k8slite", _is_backup)
        check_replaceable(partial, "a part of a backup", lambda p: head_of(p).startswith(GZIP))
        fd = _create_locked(partial)
    except ForeignFile as error:
        raise CannotSave(str(error)) from error
    except (BlockingIOError, FileExistsError) as error:
        raise CannotSave(f"another backup is being written to {path}") from error
    except OSError as error:
        raise CannotSave(f"{path} cannot be written: {error.strerror}") from error
    with open(fd, "w+b") as file:
        try:
            os.fchmod(fd, 0o600)  # whatever the umask is
            yield file
            file.flush()
            os.fsync(fd)
            partial.replace(path)
        except BaseException:
            partial.unlink(missing_ok=True)
            raise
    with contextlib.suppress(PermissionError):  # a directory may be writable but not readable
        directory = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        os.fsync(directory)
        os.close(directory)


def _is_backup(path: Path) -> bool:
    """Whether a file begins like a backup. One that is cut short counts too."""
    with contextlib.suppress(archive.BadBackup), path.open("rb") as file:
        return next(archive.entries(file), None) is not None
    return False


def _create_locked(path: Path) -> int:
    """Create and lock a file, in place of one that a dead process has left. Raises OSError."""
    flags = os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    with contextlib.suppress(FileNotFoundError), open(os.open(path, flags), "wb") as left:
        fcntl.flock(left, fcntl.LOCK_EX | fcntl.LOCK_NB)
        path.unlink()
    fd = os.open(path, flags | os.O_CREAT | os.O_EXCL, 0o600)
    fcntl.flock(fd, fcntl.LOCK_EX)
    return fd
