"""The trash, which keeps whatever k8slite deletes or erases in a user's cluster.

Each cleanup, destructive fault and removal of a node writes one entry, before it removes anything:

    volumes/.trash/ID/entry.json              its format version, time and cause
                      objects                 the deleted objects, as encrypted JSON
                      volumes/N/volume.json   where a volume was, and its size
                      volumes/N/files/        its files
                      volumes/N/kept          says that they have arrived, so that a loss shows

The trash is beside the volumes, so keeping a volume costs only a rename. Backups leave it out.
Every part appears atomically, so a killed process leaves a readable entry. Everything here blocks,
and raises OSError.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import json
import os
import re
import secrets
import subprocess
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import attrs

from k8slite.api.meta import Obj
from k8slite.cloud import disks
from k8slite.cluster.host.user_namespace import as_root
from k8slite.cluster.state.layout import Layout
from raftkv.base.atomic_files import sync_directory, write_file
from raftkv.base.linux.syscalls import exchange

if TYPE_CHECKING:
    from cryptography.fernet import Fernet

VERSION: Final = 1
ID_PATTERN: Final = "[0-9a-f]{6}"
NAMED_MAX: Final = 3
CLEANUP: Final = "cleanup"
NODE_REMOVAL: Final = "node-removal"
STAGED: Final = ".staged-"
"""Begins the name of a copy that a restore has not yet put in place."""


UNREADABLE: Final = (OSError, ValueError, LookupError, TypeError, RecursionError)


class TooNew(OSError):
    """An entry has a format that only a later release reads."""


@attrs.frozen
class Origin:
    """What a volume was used for."""

    directory: Path
    namespace: str
    name: str
    """The name of the claim or the snapshot, or that of an emptyDir in its pod."""
    pod: str = ""
    """The pod of an emptyDir."""
    node: str = ""
    """The removed node whose disk had it. Without a namespace, it is the rest of that disk."""

    @property
    def is_snapshot(self) -> bool:
        return not (self.pod or self.node) and self.directory.name.startswith("snapshot-")

    @property
    def kind(self) -> str:
        if not self.namespace:
            return "disk" if self.node else "volume"  # the record of the latter is damaged
        return "emptyDir" if self.pod else "snapshot" if self.is_snapshot else "claim"

    def __str__(self) -> str:
        if self.pod:
            return f"emptyDir {self.name} of pod {self.namespace}/{self.pod}"
        if not self.namespace:
            return f"{self.kind} {self.name}"
        return f"{self.kind} {self.namespace}/{self.name}{self.node and ' on '}{self.node}"


@attrs.frozen
class KeptVolume:
    origin: Origin
    files: Path
    size_bytes: int = 0


@attrs.frozen
class Entry:
    """What one cleanup or one fault has removed."""

    directory: Path
    created: float
    cause: str
    """`cleanup`, `restore`, `node-removal`, or the kind of fault."""
    fault_id: int | None
    objects: Sequence[str]
    """The objects as KIND/NAME. `Trash.objects_of` reads their contents."""
    volumes: Sequence[KeptVolume]
    size_bytes: int
    damage: str = ""
    """What is wrong with it. Only `Trash.salvage` returns a damaged entry."""

    @property
    def id(self) -> str:
        return self.directory.name

    @property
    def contents(self) -> str:
        """The names of the first few volumes and objects."""
        names = [*(str(volume.origin) for volume in self.volumes), *self.objects]
        first = ", ".join(names[:NAMED_MAX])
        return f"{first} and {len(names) - NAMED_MAX} more" if names[NAMED_MAX:] else first


@attrs.frozen
class Trash:
    """The trash of one cluster, which need not be running."""

    layout: Layout

    @property
    def directory(self) -> Path:
        return self.layout.volumes / ".trash"

    @property
    def is_on(self) -> bool:
        return not self._off_marker.exists()

    @property
    def _off_marker(self) -> Path:
        return self.layout.socket.with_name("no-trash")

    def switch_off(self) -> None:
        """Let faults erase data for good. This is for a cluster that is deleted after its test."""
        self._off_marker.touch()

    def entries(self) -> tuple[list[Entry], list[str]]:
        """Return the entries, oldest first, and a message about each that cannot be read."""
        found = []
        problems = []
        for name in self.ids():
            try:
                found.append(self.read(name))
            except OSError as error:
                if (self.directory / name).exists():  # otherwise it was discarded meanwhile
                    problems.append(str(error))
        return sorted(found, key=lambda entry: entry.created), problems

    def ids(self) -> list[str]:
        names = (path.name for path in self.directory.glob("*"))
        return sorted(name for name in names if re.fullmatch(ID_PATTERN, name))

    def read(self, entry_id: str) -> Entry:
        """Read an entry. Raises OSError if it is damaged."""
        entry = self.salvage(entry_id)
        if entry.damage:
            name = self.layout.owner() or self.layout.root.name
            command = f"k8slite trash restore {entry_id} --to DIR --name {name}"
            raise OSError(
                f"trash entry {entry_id} is damaged ({entry.damage}): "
                f"copy out what is left with `{command}`"
            )
        return entry

    def salvage(self, entry_id: str) -> Entry:
        """Read whatever is left of an entry. Raises OSError if it is gone, or too new."""
        directory = self.directory / entry_id
        entry = Entry(directory, directory.stat().st_mtime, "unknown", None, (), (), 0)
        damage = []
        try:
            entry = _with_record(entry, json.loads((directory / "entry.json").read_bytes()))
        except TooNew:
            raise
        except UNREADABLE:
            damage.append("entry.json cannot be read")
        objects = directory / "objects"
        if entry.size_bytes > (objects.stat().st_size if objects.is_file() else 0):
            damage.append("its objects are missing or cut short")
        volumes = []
        for place in sorted(directory.glob("volumes/*"), key=lambda p: (len(p.name), p.name)):
            if (place / "files").is_dir():
                try:
                    volumes.append(self._volume_in(place))
                except UNREADABLE:
                    damage.append(f"volumes/{place.name}/volume.json cannot be read")
                    volumes.append(KeptVolume(Origin(place, "", place.name), place / "files"))
            elif (place / "kept").exists():
                damage.append(f"volumes/{place.name}/files is missing")
        size = entry.size_bytes + sum(volume.size_bytes for volume in volumes)
        return attrs.evolve(entry, volumes=volumes, size_bytes=size, damage="; ".join(damage))

    def _volume_in(self, place: Path) -> KeptVolume:
        stored = json.loads((place / "volume.json").read_bytes())
        names = stored["namespace"], stored["name"], stored["pod"], stored.get("node", "")
        directory = Path(stored["directory"])
        if directory.is_absolute() or ".." in directory.parts or "/" in "".join(names):
            raise ValueError("it names a place outside the cluster")
        origin = Origin(self.layout.root / directory, *names)
        return KeptVolume(origin, place / "files", int(stored["bytes"]))

    def objects_of(self, entry: Entry) -> list[Obj]:
        from cryptography.fernet import InvalidToken

        if not (entry.objects or (entry.damage and (entry.directory / "objects").exists())):
            return []
        try:
            encrypted = (entry.directory / "objects").read_bytes()
            return list(json.loads(self.cipher().decrypt(encrypted)))
        except InvalidToken:
            raise OSError(f"the objects of trash entry {entry.id} cannot be decrypted") from None

    def cipher(self) -> Fernet:
        """Return the cipher for objects, since the store may have encrypted their Secrets too.

        Its key is beside the keys of the store's encryption, and outside the trash.
        """
        from cryptography.fernet import Fernet  # slow to import

        path = self.layout.data("trash.key")
        if not path.exists():
            draft = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
            write_file(draft, Fernet.generate_key(), 0o600)
            with contextlib.suppress(FileExistsError):  # a concurrent run was faster
                os.link(draft, path)
            draft.unlink()
        try:
            return Fernet(path.read_bytes())
        except ValueError:
            raise OSError(f"{path} is not the key of the trash") from None

    def discard(self, entry_id: str) -> None:
        """Delete an entry for good, and what an interrupted call has left."""
        (self.directory / entry_id).rename(self.directory / f".discarded-{entry_id}")
        for directory in list(self.directory.glob(".discarded-*")):
            as_root(partial(run_utility, "rm", "-rf", "--one-file-system", directory))
        with contextlib.suppress(BlockingIOError), self.staging():
            pass

    @contextlib.contextmanager
    def staging(self) -> Iterator[None]:
        """Exclude other restores, and delete the copies that this one or a killed one leaves."""
        descriptor = os.open(self.directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise BlockingIOError("another restore is running: wait until it ends") from None
            remove_staged(self.directory)
            try:
                yield
            finally:
                remove_staged(self.directory)
        finally:
            os.close(descriptor)


def remove_staged(parent: Path) -> None:
    for directory in list(parent.glob(f"{STAGED}*")):
        with contextlib.suppress(OSError):  # the `cp` of a killed restore may still write to it
            as_root(partial(run_utility, "rm", "-rf", "--one-file-system", directory))


def _with_record(entry: Entry, stored: dict[str, Any]) -> Entry:
    if stored["version"] > VERSION:
        raise TooNew(f"trash entry {entry.id} needs the newer k8slite that wrote it")
    return attrs.evolve(
        entry,
        created=float(stored["created"]),
        cause=str(stored["cause"]),
        fault_id=stored["fault"],
        objects=list(map(str, stored["objects"])),
        size_bytes=int(stored["objectBytes"]),
    )


@attrs.define
class Keeper:
    """Writes one entry. The entry appears when there is something to keep."""

    _trash: Trash
    _cause: str
    _fault_id: int | None = None
    id: str = attrs.field(factory=lambda: secrets.token_hex(3), init=False)
    _objects: list[Obj] = attrs.field(factory=list, init=False)
    _volume_count: int = attrs.field(default=0, init=False)
    _created: float = attrs.field(default=0.0, init=False)

    @property
    def exists(self) -> bool:
        return bool(self._created)

    def keep_objects(self, objects: Sequence[Obj]) -> None:
        """Add objects to those that are already kept."""
        directory = self._directory()
        objects = [*self._objects, *objects]
        encrypted = self._trash.cipher().encrypt(json.dumps(objects).encode())
        write_file(directory / "objects", encrypted, 0o600)
        self._write_record(directory, objects, len(encrypted))
        self._objects = objects

    def copy_volume(self, origin: Origin) -> None:
        """Keep a copy of a volume whose files are about to change."""
        self._keep_volume(origin, may_rename=False)

    def move_volume(self, origin: Origin) -> None:
        """Keep a volume that is about to be deleted. If it is a mount point, its files stay."""
        self._keep_volume(origin, may_rename=True)

    def move_unused_volume(self, origin: Origin) -> None:
        """Keep a volume that no process uses, and remove it from its place and its virtual disk."""
        disks.Disk(disks.home_of(self._trash.layout.volumes), origin.directory).release()
        self.move_volume(origin)
        if origin.directory.exists():  # it is on another file system than the trash
            as_root(partial(disks.clear, origin.directory))

    def empty_volume(self, origin: Origin) -> None:
        """Keep the files of a volume that no process uses, and leave it empty."""
        files = self._next_place() / "files"
        self.move_unused_volume(origin)
        as_root(partial(_create_like, origin.directory, files))

    def exchange_volume(self, origin: Origin, copy: Path) -> None:
        """Keep the files of a volume that no process uses, and put a directory in its place.

        That is one step, so the volume never lacks its files, and they are never outside the entry.
        """
        place = self._add_place()
        as_root(partial(_exchange, origin.directory, copy, place, self._record_of(origin)))

    def _next_place(self) -> Path:
        return self._directory() / "volumes" / str(self._volume_count)

    def _add_place(self) -> Path:
        place = self._next_place()
        self._volume_count += 1
        place.mkdir()
        sync_directory(place.parent)
        return place

    def _record_of(self, origin: Origin) -> dict[str, Any]:
        return {
            "directory": str(origin.directory.relative_to(self._trash.layout.root)),
            "namespace": origin.namespace,
            "name": origin.name,
            "pod": origin.pod,
            "node": origin.node,
        }

    def _keep_volume(self, origin: Origin, *, may_rename: bool) -> None:
        if origin.directory.is_symlink() or not origin.directory.exists():
            return
        place = self._add_place()
        try:
            as_root(partial(_store, origin.directory, place, self._record_of(origin), may_rename))
        except OSError:
            if origin.directory.exists():  # otherwise its owner has deleted it meanwhile
                raise

    def _directory(self) -> Path:
        if not self.exists:
            draft = self._trash.directory / f".new-{self.id}"
            self._trash.directory.mkdir(mode=0o700, exist_ok=True)
            (draft / "volumes").mkdir(parents=True, exist_ok=True)
            created = time.time()
            self._write_record(draft, [], 0, created)
            while (self._trash.directory / self.id).exists():
                self.id = secrets.token_hex(3)
            draft.rename(self._trash.directory / self.id)
            sync_directory(self._trash.directory)
            self._created = created
        return self._trash.directory / self.id

    def _write_record(
        self, directory: Path, objects: Sequence[Obj], size: int, created: float = 0.0
    ) -> None:
        record = {
            "version": VERSION,
            "created": created or self._created,
            "cause": self._cause,
            "fault": self._fault_id,
            "objects": [f"{obj['kind'].lower()}/{obj['metadata']['name']}" for obj in objects],
            "objectBytes": size,
        }
        write_file(directory / "entry.json", json.dumps(record).encode(), 0o600)
        sync_directory(directory)


def _store(source: Path, place: Path, record: dict[str, Any], may_rename: bool) -> None:
    with _filling(place, source, record) as files:
        if not (may_rename and _try_rename(source, files)):
            copy_directory(source, files)


def _exchange(directory: Path, copy: Path, place: Path, record: dict[str, Any]) -> None:
    with _filling(place, directory, record) as files:
        copy.rename(files)
        try:
            exchange(files, directory)
        except OSError as error:
            files.rename(copy)
            if error.errno != errno.EINVAL:
                raise
            # NFS cannot swap. There the volume is missing for a moment, but is never incomplete.
            directory.rename(files)
            copy.rename(directory)


@contextlib.contextmanager
def _filling(place: Path, source: Path, record: dict[str, Any]) -> Iterator[Path]:
    """Describe a volume, and yield the path to which the block moves or copies its files."""
    write_file(place / "volume.json", json.dumps(record | {"bytes": _size(source)}).encode(), 0o600)
    yield place / "files"
    sync_directory(place)
    with contextlib.suppress(OSError):  # the files are safe, even if the disk is full now
        (place / "kept").touch()


def _try_rename(source: Path, target: Path) -> bool:
    try:
        source.rename(target)
    except OSError as error:
        if error.errno not in (errno.EXDEV, errno.EBUSY):
            raise
        return False
    return True


def _create_like(directory: Path, model: Path) -> None:
    status = model.stat()  # here, because owners have other IDs outside a user namespace
    directory.mkdir(exist_ok=True)
    os.chown(directory, status.st_uid, status.st_gid)
    directory.chmod(status.st_mode)


def _size(directory: Path) -> int:
    """Return the disk space that a directory uses. Its pod may delete files meanwhile."""
    done = subprocess.run(["du", "-skx", directory], capture_output=True, check=False)
    return 1024 * int(done.stdout.split()[0]) if done.stdout else 0


def copy_directory(source: Path, target: Path) -> None:
    """Copy a directory with its owners, links and holes. The copy appears whole or not at all."""
    draft = target.with_name(f".{target.name}.partial")
    run_utility("rm", "-rf", draft)
    try:
        run_utility("cp", "-a", source, draft)
        run_utility("sync", "-f", draft)
        draft.rename(target)
    finally:
        run_utility("rm", "-rf", draft)


def run_utility(*command: str | Path) -> None:
    """Run a file utility. Unlike `shutil`, these keep owners and hard links, at any depth."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    if done.returncode:
        reason = done.stderr.decode(errors="replace").strip().partition("\n")[0]
        raise OSError(reason or f"{command[0]} failed")


def holds_files(directory: Path) -> bool:
    """Whether a directory has a file or a link at any depth, or cannot be read to find out."""
    pending = [str(directory)]
    while pending:
        try:
            with os.scandir(pending.pop()) as children:
                for child in children:
                    if child.is_symlink() or child.is_file():
                        return True
                    if child.is_dir():
                        pending.append(child.path)
        except FileNotFoundError:
            continue
        except OSError:
            return True
    return False
