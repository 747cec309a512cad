"""Turns the files of an image's layers into an ordinary directory, and copies layers."""

from __future__ import annotations

import errno
import os
import shutil
import stat
from collections.abc import Callable, Iterable
from pathlib import Path

from k8slite.kubelet.images.layers import copy_metadata
from k8slite.kubelet.images.tree import Entry, is_opaque, opaque_attribute, root_of


def merge_layers(layers: Iterable[Path], directory: Path) -> None:
    """Create `directory` with the files of the layers (lowest first), for an image volume.

    The files are hard links into the store, so the directory must be mounted read-only. Devices are
    left out, as users of the host can reach the directory. Raises OSError.
    """

    def link(entry: Entry, target: str) -> None:
        if stat.S_IFMT(entry.info.st_mode) in (stat.S_IFCHR, stat.S_IFBLK):
            return
        _link_file(entry, target)

    _lay(root_of(layers), str(directory), link)
    directory.chmod(0o755)


def link_directory(source: Path, target: Path) -> None:
    """Create `target` as a copy of one layer, whiteouts included. Raises OSError.

    The files are hard links where the file system allows that, so neither may be changed.
    """

    def lay(directory: str, copy: str) -> None:
        os.mkdir(copy)
        for each in list(os.scandir(directory)):
            if each.is_dir(follow_symlinks=False):
                lay(each.path, f"{copy}/{each.name}")
            else:
                _link_file(Entry((each.path,), os.lstat(each.path)), f"{copy}/{each.name}")
        copy_metadata(directory, copy)
        if is_opaque(directory):
            os.setxattr(copy, opaque_attribute(), b"y")

    lay(str(source), str(target))


def copy_directory(source: Entry, directory: Path) -> None:
    """Create `directory` as a copy of a directory of an image. Raises OSError."""
    copies: dict[tuple[int, int], str] = {}

    def copy(entry: Entry, target: str) -> None:
        first = copies.setdefault((entry.info.st_dev, entry.info.st_ino), target)
        if first == target or not stat.S_ISREG(entry.info.st_mode):
            _copy_file(entry, target)
        else:
            os.link(first, target, follow_symlinks=False)

    _lay(source, str(directory), copy, inherit=True)


def _lay(
    source: Entry, target: str, make_file: Callable[[Entry, str], None], *, inherit: bool = False
) -> None:
    """Recreate a merged directory tree at `target`.

    If `inherit` is true, files get their directory's default ACL, as in containerd's copies.
    """
    os.mkdir(target)
    if inherit:
        copy_metadata(source.paths[0], target)
    for name, entry in source.children():
        if entry.is_directory:
            _lay(entry, f"{target}/{name}", make_file, inherit=inherit)
        else:
            make_file(entry, f"{target}/{name}")
    copy_metadata(source.paths[0], target)


def _link_file(entry: Entry, target: str) -> None:
    try:
        os.link(entry.paths[0], target, follow_symlinks=False)
    except OSError as error:
        if error.errno not in (errno.EXDEV, errno.EMLINK):
            raise
        _copy_file(entry, target)


def _copy_file(entry: Entry, target: str) -> None:
    mode = entry.info.st_mode
    if stat.S_ISREG(mode) or stat.S_ISLNK(mode):
        shutil.copyfile(entry.paths[0], target, follow_symlinks=False)
    else:
        os.mknod(target, stat.S_IFMT(mode), entry.info.st_rdev)
    copy_metadata(entry.paths[0], target)
