"""The trash, which keeps whatever k8slite deletes or erases in a user's cluster.

Each cleanup and each destructive fault writes one entry, before it removes anything:

    volumes/.trash/ID/entry.json              its format version, time and cause
                      objects                 the deleted objects, as encrypted JSON
                      volumes/N/volume.json   where a volume was, and its size
                      volumes/N/files/        its files

The trash is beside the volumes, so keeping a volume costs only a rename. Backups leave it out.
Every part appears atomically, so a killed process leaves a readable entry. Everything here blocks,
and raises OSError.
"""

from __future__ import annotations

import contextlib
import errno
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
from k8slite.cluster.state.layout import Layout, write_file

if TYPE_CHECKING:
    from cryptography.fernet import Fernet

VERSION: Final = 1
ID_PATTERN: Final = "[0-9a-f]{6}"
NAMED_MAX: Final = 3
CLEANUP: Final = "cleanup"


@attrs.frozen
class Origin:
    """What a volume was used for."""

    directory: Path
    namespace: str
    name: str
    """The name of the claim or the snapshot, or that of an emptyDir in its pod."""
    pod: str = ""
    """The pod of an emptyDir."""

    @property
    def is_snapshot(self) -> bool:
        return not self.pod and self.directory.name.startswith("snapshot-")

    def __str__(self) -> str:
        if self.pod:
            return f"emptyDir {self.name} of pod {self.namespace}/{self.pod}"
        return f"{'snapshot' if self.is_snapshot else 'claim'} {self.namespace}/{self.name}"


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
    """`cleanup`, `restore`, or the kind of fault."""
    fault_id: int | None
    objects: Sequence[str]
    """The objects as KIND/NAME. `Trash.objects_of` reads their contents."""
    volumes: Sequence[KeptVolume]
    size_bytes: int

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
            except FileNotFoundError:  # it was discarded meanwhile
                continue
            except OSError as error:
                problems.append(str(error))
        return sorted(found, key=lambda entry: entry.created), problems

    def ids(self) -> list[str]:
        names = (path.name for path in self.directory.glob("*"))
        return sorted(name for name in names if re.fullmatch(ID_PATTERN, name))

    def read(self, entry_id: str) -> Entry:
        directory = self.directory / entry_id
        try:
            stored = json.loads((directory / "entry.json").read_bytes())
            if stored["version"] > VERSION:
                raise OSError(f"trash entry {entry_id} needs the newer k8slite that wrote it")
            volumes = list(self._volumes_in(directory))
            size = stored["objectBytes"] + sum(volume.size_bytes for volume in volumes)
            return Entry(
                directory=directory,
                created=stored["created"],
                cause=stored["cause"],
                fault_id=stored["fault"],
                objects=stored["objects"],
                volumes=volumes,
                size_bytes=size,
            )
        except (ValueError, LookupError, TypeError) as error:
            raise OSError(
                f"trash entry {entry_id} is damaged ({error}): its files are in {directory}"
            ) from None

    def _volumes_in(self, directory: Path) -> Iterator[KeptVolume]:
        for files in sorted(directory.glob("volumes/*/files"), key=lambda p: int(p.parent.name)):
            stored = json.loads(files.with_name("volume.json").read_bytes())
            source = self.layout.root / stored["directory"]
            origin = Origin(source, stored["namespace"], stored["name"], stored["pod"])
            yield KeptVolume(origin, files, stored["bytes"])

    def objects_of(self, entry: Entry) -> list[Obj]:
        from cryptography.fernet import InvalidToken

        if not entry.objects:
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

    def _next_place(self) -> Path:
        return self._directory() / "volumes" / str(self._volume_count)

    def _keep_volume(self, origin: Origin, *, may_rename: bool) -> None:
        if origin.directory.is_symlink() or not origin.directory.exists():
            return
        place = self._next_place()
        self._volume_count += 1
        place.mkdir()
        record = {
            "directory": str(origin.directory.relative_to(self._trash.layout.root)),
            "namespace": origin.namespace,
            "name": origin.name,
            "pod": origin.pod,
        }
        try:
            as_root(partial(_store, origin.directory, place, record, may_rename))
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
            _sync(self._trash.directory)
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
        _sync(directory)


def _store(source: Path, place: Path, record: dict[str, Any], may_rename: bool) -> None:
    write_file(place / "volume.json", json.dumps(record | {"bytes": _size(source)}).encode(), 0o600)
    if not (may_rename and _try_rename(source, place / "files")):
        copy_directory(source, place / "files")
    _sync(place)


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


def _sync(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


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


def size_text(size_bytes: int) -> str:
    """Format a size, such as 12 kB or 3.4 GB."""
    for unit, scale in (("GB", 1e9), ("MB", 1e6)):
        if size_bytes >= scale:
            return f"{size_bytes / scale:.1f} {unit}"
    return f"{size_bytes / 1e3:.0f} kB"
