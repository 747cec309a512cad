"""Copies files out of the trash, so that a directory never has only a part of them.

A copy is made beside its destination, compared with the original, and then renamed into place.
Everything here blocks, and raises OSError.
"""

from __future__ import annotations

import errno
import filecmp
import os
import secrets
import shutil
import stat
from collections.abc import Callable
from functools import partial
from pathlib import Path

from humanize import naturalsize

from k8slite.cloud import disks
from k8slite.cluster.host.user_namespace import as_root
from k8slite.cluster.trash import (
    STAGED,
    Keeper,
    KeptVolume,
    Origin,
    Trash,
    holds_files,
    run_utility,
)
from k8slite.lab.objects.restore_plan import Contents
from raftkv.base.atomic_files import sync_directory
from raftkv.base.linux.syscalls import exchange


def staging_place(trash: Trash, destination: Path) -> Path:
    """Return a directory on the destination's mount. An emptyDir is on that of its node."""
    is_near = destination.parent == trash.layout.volumes
    return trash.directory if is_near else destination.parent


def stage(trash: Trash, kept: KeptVolume, destination: Path) -> Path:
    """Make a checked, durable copy of a volume, within `Trash.staging`."""
    place = staging_place(trash, destination)
    if kept.origin.node and place != trash.directory:
        as_root(partial(_make_on_node, trash.layout.node(kept.origin.node), place))
    free = shutil.disk_usage(place).free
    if kept.size_bytes > free:  # a full disk would stop the cluster's store too
        raise OSError(
            f"it needs {naturalsize(kept.size_bytes)}, but only {naturalsize(free)} are free"
        )
    # The name is new, because the `cp` of a killed restore may still be running.
    copy = place / f"{STAGED}{secrets.token_hex(4)}" / "files"

    def work() -> None:
        copy.parent.mkdir()
        copy.parent.chmod(0o700)  # or the copy would inherit a set-group-ID bit
        try:
            run_utility("cp", "-a", kept.files, copy)
            run_utility("sync", "-f", copy)
            if not are_same(kept.files, copy):
                raise OSError("the copy differs from the entry")
        except OSError:
            run_utility("rm", "-rf", copy)
            raise

    as_root(work)
    return copy


def _make_on_node(node: Path, directory: Path) -> None:
    """Create the parent of a volume on a new node, whose links would lead to the machine."""
    if directory.resolve() != node.resolve() / directory.relative_to(node):
        raise OSError("its path on the node leads through a link: copy it out with --to DIR")
    directory.mkdir(parents=True, exist_ok=True)


def put(trash: Trash, copy: Path, destination: Origin, keeper: Keeper, *, replaces: bool) -> bool:
    """Replace a directory that no process uses by a copy, in one step.

    Returns whether the directory had files, which the keeper then has.
    """
    directory = destination.directory
    disk_of(trash, directory).release()
    has_files = _is_true(partial(holds_files, directory))
    if has_files and not replaces:
        raise OSError("it has got newer files meanwhile, and keeps them: repeat the command")
    if has_files and copy.is_relative_to(trash.directory):
        keeper.exchange_volume(destination, copy)
    elif has_files:
        keeper.copy_volume(destination)
        as_root(partial(exchange, copy, directory))
    else:
        as_root(partial(_replace_empty, directory, copy))
    sync_directory(directory.parent)
    return has_files


def _replace_empty(directory: Path, copy: Path) -> None:
    """Replace a directory without files. A file that appears meanwhile makes this fail."""
    try:
        copy.rename(directory)
    except OSError as error:
        if error.errno != errno.ENOTEMPTY:
            raise
        no_files = "!", "-type", "f", "!", "-type", "l"
        run_utility("find", directory, "-xdev", "-mindepth", "1", *no_files, "-delete")
        copy.rename(directory)


def disk_of(trash: Trash, directory: Path) -> disks.Disk:
    return disks.Disk(disks.home_of(trash.layout.volumes), directory)


def contents_of(trash: Trash, files: Path, directory: Path) -> Contents:
    """Compare a directory with the files of a kept volume."""
    disk = disk_of(trash, directory)
    if disk.exists() and not disk.is_mounted():
        return Contents.OTHER  # its files are in the disk's image
    if not directory.is_dir():
        return Contents.MISSING
    if directory == files or _is_true(partial(are_same, files, directory)):
        return Contents.SAME
    return Contents.OTHER if _is_true(partial(holds_files, directory)) else Contents.EMPTY


def is_mount_point(trash: Trash, directory: Path) -> bool:
    """Whether a rename cannot replace a directory. A virtual disk can be removed."""
    return os.path.ismount(directory) and not disk_of(trash, directory).exists()


def are_same(first: Path, second: Path) -> bool:
    """Whether two trees have the same names, owners, modes, links and contents."""
    pending = [(first, second)]
    files = []
    try:
        while pending:
            one, other = pending.pop()
            if (summary := _summary(one)) != _summary(other):
                return False
            if stat.S_ISDIR(summary[0]):
                pending += ((one / name, other / name) for name in os.listdir(one))
            elif stat.S_ISREG(summary[0]):
                files.append((one, other))
        filecmp.clear_cache()
        return all(filecmp.cmp(*pair, shallow=False) for pair in files)
    except FileNotFoundError:  # a pod is changing its files
        return False


def _summary(path: Path) -> tuple[int, object, object]:
    status = path.lstat()
    content: object = status.st_size
    if stat.S_ISDIR(status.st_mode):
        content = sorted(os.listdir(path))
    elif stat.S_ISLNK(status.st_mode):
        content = os.readlink(path)
    owner = (status.st_uid, status.st_gid) if os.geteuid() == 0 else ()  # only root can keep it
    return status.st_mode, owner, content


def _is_true(question: Callable[[], bool]) -> bool:
    """Ask as root, since a container's user may own the files. Only errors leave `as_root`."""
    no = "the answer is no"

    def ask() -> None:
        if not question():
            raise OSError(no)

    try:
        as_root(ask)
    except OSError as error:
        if no not in str(error):
            raise
        return False
    return True
