"""Reads the file tree of an image from its unpacked layers, without mounting them.

The layers are in overlayfs' format: a device 0:0 (a whiteout) hides a file of the layers below, and
an extended attribute makes a directory opaque. Symbolic links are resolved inside the image, so no
path leads to a file of the host.
"""

from __future__ import annotations

import errno
import os
import posixpath
import stat
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

import attrs

from k8slite.kubelet.ids import own_ids

LINKS_MAX: Final = 255
OVERLAY_ATTRIBUTES: Final = ("trusted.", "user.overlay.")
"""Prefixes of the extended attributes that instruct overlayfs, and are not an image's to set."""


def opaque_attribute() -> str:
    """Return the attribute with which overlayfs marks opaque directories.

    In user namespaces it is one that needs no privileges (mount option userxattr).
    """
    return f"{'trusted' if own_ids().is_whole else 'user'}.overlay.opaque"


def is_opaque(directory: str | Path) -> bool:
    try:
        return os.getxattr(directory, opaque_attribute(), follow_symlinks=False) == b"y"
    except OSError:
        return False


def is_whiteout(info: os.stat_result) -> bool:
    return stat.S_ISCHR(info.st_mode) and info.st_rdev == 0


def attributes_of(path: str | Path) -> dict[str, bytes]:
    """Return the extended attributes of a file that belong to the image, not to the host."""
    try:
        names = os.listxattr(path, follow_symlinks=False)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return {}
    return {
        name: os.getxattr(path, name, follow_symlinks=False)
        for name in names
        if not name.startswith((*OVERLAY_ATTRIBUTES, "security.selinux"))
    }


def resolve(path: str, read_link: Callable[[str], str | None]) -> str:
    """Return the path without symbolic links and `..`, relative to the root, which it never leaves.

    `read_link` gives the target of the link at such a path, or None if there is no link. Raises
    OSError if the links form a circle.
    """
    todo = path
    for _ in range(LINKS_MAX):
        parts = [part for part in posixpath.normpath(f"/{todo}").split("/") if part]
        for count in range(1, len(parts) + 1):
            target = read_link("/".join(parts[:count]))
            if target is not None:
                todo = posixpath.join("/", *parts[: count - 1], target, *parts[count:])
                break
        else:
            return "/".join(parts)
    raise OSError(errno.ELOOP, "symbolic links lead in a circle", path)


@attrs.frozen
class Entry:
    """A file of an image.

    `paths` is where it is on the host; for a directory, in each layer that contributes to it,
    uppermost first. `info` gives the status of the first.
    """

    paths: tuple[str, ...]
    info: os.stat_result

    @property
    def is_directory(self) -> bool:
        return stat.S_ISDIR(self.info.st_mode)

    def child(self, name: str) -> Entry | None:
        """Return the entry with this name in this directory."""
        if not self.is_directory:
            return None
        found: list[tuple[str, os.stat_result]] = []
        for directory in self.paths:
            path = f"{directory}/{name}"
            try:
                info = os.lstat(path)
            except FileNotFoundError:
                continue
            is_directory = stat.S_ISDIR(info.st_mode)
            if is_whiteout(info) or (found and not is_directory):
                break
            found.append((path, info))
            if not is_directory or is_opaque(path):
                break
        return Entry(tuple(path for path, _ in found), found[0][1]) if found else None

    def children(self) -> Iterator[tuple[str, Entry]]:
        """Yield the entries of this directory, with their names."""
        for name in sorted({name for path in self.paths for name in os.listdir(path)}):
            if (entry := self.child(name)) is not None:
                yield name, entry

    def find(self, path: str) -> Entry | None:
        """Return the entry at `path`, with this directory as the root.

        Follows links. Raises OSError.
        """
        return self._walk(resolve(path, self._read_link))

    def _walk(self, path: str) -> Entry | None:
        entry: Entry | None = self
        for name in filter(None, path.split("/")):
            entry = entry and entry.child(name)
        return entry

    def _read_link(self, path: str) -> str | None:
        entry = self._walk(path)
        if entry is None or not stat.S_ISLNK(entry.info.st_mode):
            return None
        return os.readlink(entry.paths[0])


def root_of(layers: Iterable[Path]) -> Entry:
    """Return the root directory of an image with these layers (at least one), lowest first."""
    # overlayfs refuses a directory that is given twice, as in stores of format 1. Only the
    # uppermost occurrence has an effect.
    paths = tuple(dict.fromkeys(str(layer) for layer in reversed(list(layers))))
    return Entry(paths, os.stat(paths[0]))
