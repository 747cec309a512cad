"""The cache of downloaded blobs (manifests, configurations, layers) for all clusters of a user.

    v1/blobs/sha256/HEX     a complete blob; its modification time is that of its last use
    v1/partial/HEX          the beginning of a blob, which the next download continues
    builds/                 the results of builds (see `build_cache.py`), under the same limit

Processes coordinate by flock(2) on the files themselves, so one that is killed leaves no lock
behind. A download holds an exclusive lock on the partial file, and renames it when its digest is
right. Readers hold a shared lock on the blob, and `prune` skips whatever is locked. Blobs are
verified at each use, so one that a crash or a disk has damaged is downloaded again.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import math
import os
import pwd
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from k8slite.kubelet.images.archive import BadArchive, blob_path
from k8slite.kubelet.images.build_cache import BuildCache

VARIABLE: Final = "K8SLITE_CACHE"
FORMAT: Final = "v1"
BYTES_MAX: Final = 10 * 1024**3
"""After each pull and build, the least recently used entries beyond this size are removed."""
POLL_SECONDS: Final = 0.05

Download = Callable[[BinaryIO], Awaitable[None]]
"""Appends the rest of a blob to a file, whose position is at its end."""


class Pruned(NamedTuple):
    """What `prune` removed and what it kept, including partial downloads."""

    removed: int
    removed_bytes: int
    kept: int
    kept_bytes: int


class BlobCache:
    """An on-disk cache of image blobs.

    `layout` is the directory that contains `blobs/sha256`, as an OCI layout does.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.layout = directory / FORMAT
        self._blobs = self.layout / "blobs/sha256"
        self._partial = self.layout / "partial"
        self.builds = BuildCache(directory / "builds")

    def create(self) -> None:
        """Create the directories. Only the user may read them, as images may be private."""
        self.layout.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._blobs.mkdir(parents=True, exist_ok=True)
        self._partial.mkdir(exist_ok=True)

    @contextlib.asynccontextmanager
    async def hold(self, digest: str, download: Download) -> AsyncIterator[Path]:
        """Provide a blob's verified file, and protect it from pruning until the block ends.

        `download` is called unless the blob is cached, or another process completes it meanwhile.
        Raises BadArchive for a wrong digest, OSError, and the errors of `download`.
        """
        path = self.layout / blob_path(digest)
        while (file := await _open_verified(path)) is None:
            await self._download(path, download)
        with file:
            os.utime(file.fileno())
            yield path

    async def _download(self, path: Path, download: Download) -> None:
        self.create()
        partial = self._partial / path.name
        with partial.open("a+b") as file:
            await lock_file(file, fcntl.LOCK_EX)
            if not _is_at(file, partial):
                return  # it was completed or pruned while we waited
            if path.exists():  # noqa: ASYNC240
                partial.unlink()
                return
            is_resumed = file.seek(0, os.SEEK_END) > 0
            try:
                await download(file)
                found = await _hexdigest(file)
                if found != path.name:
                    text = f"the blob sha256:{path.name} is damaged: it has digest sha256:{found}"
                    raise BadArchive(text)
            except BadArchive:
                partial.unlink()
                if not is_resumed:  # otherwise the earlier part may be to blame: start again
                    raise
            except BaseException:
                if file.tell() == 0:
                    partial.unlink()
                raise
            else:
                partial.rename(path)

    def prune(
        self, *, keep_bytes: int = 0, unused_seconds: float = -math.inf, dry_run: bool = False
    ) -> Pruned:
        """Remove the least recently used files until at most `keep_bytes` remain.

        Files that a pull is using stay, and so do those used within `unused_seconds`.
        """
        files = list(self.builds.entries())
        builds = {path for _, _, path in files}
        for path in (*self._blobs.glob("*"), *self._partial.glob("*")):
            with contextlib.suppress(FileNotFoundError):
                status = path.stat()
                files.append((status.st_mtime, status.st_size, path))
        total = sum(size for _, size, _ in files)
        removed = removed_bytes = 0
        now = time.time()
        for used_at, size, path in sorted(files):
            if (
                keep_bytes and total - removed_bytes <= keep_bytes
            ) or now - used_at < unused_seconds:
                break
            if path in builds:
                is_removed = dry_run or self.builds.remove(path)
            else:
                is_removed = _remove_unless_locked(path, dry_run=dry_run)
            if is_removed:
                removed, removed_bytes = removed + 1, removed_bytes + size
        return Pruned(removed, removed_bytes, len(files) - removed, total - removed_bytes)


def cache_directory() -> Path | None:
    """Return where the user's cache is configured to be, or None for a user without a home
    directory.
    """
    if given := os.environ.get(VARIABLE):
        return Path(given).absolute()
    if os.path.isabs(given := os.environ.get("XDG_CACHE_HOME", "")):
        return Path(given) / "k8slite"
    homes = [os.environ.get("HOME", "")]
    with contextlib.suppress(KeyError):
        homes.append(pwd.getpwuid(os.geteuid()).pw_dir)
    for home in homes:  # sudo may keep HOME, and root's files there would be in its owner's way
        if os.path.isdir(home) and os.stat(home).st_uid == os.geteuid():
            return Path(home).absolute() / ".cache/k8slite"
    return None


def user_cache() -> BlobCache | None:
    """Return the user's cache, or None if it cannot be written, or belongs to another user."""
    directory = cache_directory()
    if directory is None:
        return None
    cache = BlobCache(directory)
    try:
        cache.create()
        is_ours = cache.layout.stat().st_uid == os.geteuid()
    except OSError:
        return None
    return cache if is_ours and os.access(cache.layout, os.W_OK) else None


async def lock_file(file: BinaryIO, mode: int) -> None:
    """Wait for flock(2). It polls, because a thread that waits could not be cancelled."""
    import trio  # late, since a cached build does without it

    while True:
        try:
            fcntl.flock(file, mode | fcntl.LOCK_NB)
            return
        except BlockingIOError:
            await trio.sleep(POLL_SECONDS)


async def _open_verified(path: Path) -> BinaryIO | None:
    """Open a blob with a shared lock; None if it is missing. A damaged one is removed."""
    with contextlib.ExitStack() as stack:
        try:
            file = stack.enter_context(open(path, "rb"))  # noqa: ASYNC230
        except FileNotFoundError:
            return None
        await lock_file(file, fcntl.LOCK_SH)
        is_right = await _hexdigest(file) == path.name
        if not _is_at(file, path):
            return None
        if not is_right:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)
            return None
        stack.pop_all()
        return file


async def _hexdigest(file: BinaryIO) -> str:
    import trio

    def compute() -> str:
        file.seek(0)
        digest = hashlib.sha256()
        while chunk := file.read(1 << 20):
            digest.update(chunk)
        return digest.hexdigest()

    return await trio.to_thread.run_sync(compute)


def _is_at(file: BinaryIO, path: Path) -> bool:
    """Return whether an open file still has this name."""
    try:
        return os.path.samestat(os.fstat(file.fileno()), path.stat())
    except FileNotFoundError:
        return False


def _remove_unless_locked(path: Path, *, dry_run: bool) -> bool:
    try:
        with path.open("r+b") as file:  # NFS grants exclusive locks only to writers
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if not _is_at(file, path):
                return False
            if not dry_run:
                path.unlink()
    except (BlockingIOError, FileNotFoundError):
        return False
    return True
