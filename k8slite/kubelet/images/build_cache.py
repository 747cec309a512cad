"""The results of earlier builds, for all clusters of a user.

    v1/KEY/entry.json   what the builder has noted; its modification time is that of the last use
    v1/KEY/layer/       an unpacked layer, if the entry has one
    v1/temporary-*/     entries while they are written or removed

Layers are kept unpacked and share their files with the clusters' stores by hard links, because
unpacking takes seconds. Entries appear and go by renaming, so processes need no locks. A layer is
compared with its recorded listing at each use, so one that is damaged, or removed during the use,
is built again. No failure of the cache fails a build.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import shutil
import stat
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from k8slite.kubelet.ids import own_ids
from k8slite.kubelet.images.fingerprints import digest_of
from k8slite.kubelet.images.merge import link_directory

FORMAT: Final = "v1"
ENTRY: Final = "entry.json"
TEMPORARY: Final = "temporary-"
ABANDONED_SECONDS: Final = 3600.0


class BuildCache:
    """A cache of build results, keyed by hexadecimal digests. All methods block."""

    def __init__(self, directory: Path) -> None:
        self._entries = directory / FORMAT

    def get(self, key: str) -> dict[str, Any] | None:
        """Return the value stored under a key, or None."""
        path = self._entries / key / ENTRY
        try:
            notes = dict(json.loads(path.read_bytes())["notes"])
            os.utime(path)
        except (OSError, ValueError, KeyError, TypeError):
            return None
        return notes

    def copy_layer(self, key: str, target: Path) -> None:
        """Copy an entry's layer to `target`. Raises OSError if the layer is incomplete."""
        entry = self._entries / key
        link_directory(entry / "layer", target)
        with contextlib.suppress(ValueError, KeyError, TypeError):
            if json.loads((entry / ENTRY).read_bytes())["listing"] == digest_of(_listing(target)):
                return
        raise OSError(errno.EIO, "the cached layer is damaged", str(entry))

    def put(self, key: str, notes: dict[str, Any], layer: Path | None = None) -> None:
        """Add or replace an entry, if the disk allows it."""
        with contextlib.suppress(OSError), self.temporary() as temporary:
            listing = _listing(layer) if layer else []
            # Outside of the user namespace, its user could not remove the files of other owners.
            if not own_ids().is_whole and any(row[2] != os.geteuid() for row in listing):
                return
            made = temporary / "new"
            made.mkdir()
            if layer:
                link_directory(layer, made / "layer")
            size = sum(row[4] for row in listing)
            document = {"notes": notes, "listing": digest_of(listing), "size_bytes": size}
            (made / ENTRY).write_text(json.dumps(document))
            self.remove(self._entries / key)
            made.rename(self._entries / key)

    def entries(self) -> Iterator[tuple[float, int, Path]]:
        """Yield the time of last use, the size and the path of each entry, abandoned
        ones included.
        """
        for path in self._entries.glob("*"):
            used_at, size = 0.0, 0
            with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
                if not path.name.startswith(TEMPORARY):
                    status = (path / ENTRY).stat()
                    layer_bytes = json.loads((path / ENTRY).read_bytes())["size_bytes"]
                    used_at, size = status.st_mtime, status.st_size + layer_bytes
                elif time.time() - path.stat().st_mtime < ABANDONED_SECONDS:
                    continue
            yield used_at, size, path

    def remove(self, entry: Path) -> bool:
        """Remove one of `entries`. Returns False if it has gone already."""
        with contextlib.suppress(OSError), self.temporary() as trash:
            entry.rename(trash / "old")
            return True
        return False

    @contextlib.contextmanager
    def temporary(self) -> Iterator[Path]:
        """Provide an empty directory. If this process is killed, pruning removes it later."""
        # Only the user may enter, as images have private files and setuid programs.
        self._entries.mkdir(mode=0o700, parents=True, exist_ok=True)
        path = tempfile.mkdtemp(prefix=TEMPORARY, dir=self._entries)
        try:
            yield Path(path)
        finally:
            for directory, _, _ in os.walk(path):
                os.chmod(directory, 0o700)  # an image may have read-only directories
            shutil.rmtree(path, ignore_errors=True)


def _listing(top: Path) -> list[tuple[str, int, int, int, int, int]]:
    """Return the path, mode, owner and group of all below a directory, and each file's size and
    time.
    """
    rows = []
    unread = [str(top)]
    for directory in unread:  # the list grows to all directories
        for name in sorted(os.listdir(directory)):
            status = os.lstat(path := f"{directory}/{name}")
            is_file = stat.S_ISREG(status.st_mode)
            content = (status.st_size, status.st_mtime_ns) if is_file else (0, 0)
            inner = path.removeprefix(unread[0])
            rows.append((inner, status.st_mode, status.st_uid, status.st_gid, *content))
            if stat.S_ISDIR(status.st_mode):
                unread.append(path)
    return rows
