"""Where the files of a node's host are.

    NODE/disk/root/                 the host's `/`, which survives a reboot
    NODE/disk/upper/ and work/      its changes to the machine's /usr
    NODE/runtime/boot-id, init.json the present boot, which `kubelet.cleanup` forgets
    /run/k8slite-node-HASH/root/    the tree: `/` with all its mounts, while an isolated host runs
    /run/k8slite-node-HASH/kernel/  its copies of kernel settings, and node.json for its runtime

The tree contains mounts of the machine's files, such as /usr. It is therefore outside the cluster's
directory, and is only ever removed with rmdir.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import uuid
from pathlib import Path
from typing import Final

from raftkv.base.linux.syscalls import MNT_DETACH, MS_PRIVATE, MS_REC, UMOUNT_NOFOLLOW, libc

TREES: Final = Path("/run")
TREE_PREFIX: Final = "k8slite-node-"
LINKS_MAX: Final = 40


def disk_of(root: Path) -> Path:
    """Return the directory with all persistent files of the host whose kubelet uses `root`."""
    return root / "disk"


def tree_of(root: Path) -> Path:
    digest = hashlib.sha256(bytes(root.absolute())).hexdigest()
    return TREES / f"{TREE_PREFIX}{digest[:12]}" / "root"


def copies_of(root: Path) -> Path:
    """Return the directory with a running, isolated host's copies of kernel settings."""
    return tree_of(root).with_name("kernel")


def node_file(root: Path) -> Path:
    """Return the file by which the runtime confines an isolated host's containers."""
    return copies_of(root) / "node.json"


def boot_id_file(root: Path) -> Path:
    """Return the file with the ID of the node's present boot, which is created if necessary."""
    path = root / "runtime" / "boot-id"
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        draft = path.with_suffix(".tmp")
        draft.write_text(f"{uuid.uuid4()}\n")
        draft.chmod(0o444)
        draft.rename(path)
    return path


def resolve_in(top: Path, path: str) -> Path:
    """Follow a path as if `top` were `/`, so that no symbolic link leads out of it.

    The path need not exist. Raises OSError if its links form a loop.
    """
    done: list[str] = []
    remaining = path.split("/")
    links = 0
    while remaining:
        name = remaining.pop(0)
        if name in ("", "."):
            continue
        if name == "..":
            done = done[:-1]
            continue
        if done == ["proc"] and name in ("self", "thread-self"):
            name = "1"  # the caller has no entry in a node's /proc
        try:
            target = os.readlink(top.joinpath(*done, name))
        except OSError:  # it is no link, or is missing
            done.append(name)
            continue
        links += 1
        if links > LINKS_MAX:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
        remaining = [*target.split("/"), *remaining]
        if target.startswith("/"):
            done = []
    return top.joinpath(*done)


def shut_down(root: Path) -> None:
    """Unmount and remove the node's tree, if it has one. Raises OSError."""
    tree = tree_of(root)
    if not tree.parent.exists() or not os.access(tree.parent, os.W_OK):
        return
    # Otherwise the unmounting would propagate to what is bound into the tree.
    while libc.mount(None, bytes(tree), None, MS_REC | MS_PRIVATE, None) == 0:
        if libc.umount2(bytes(tree), MNT_DETACH | UMOUNT_NOFOLLOW) != 0:
            break
    libc.umount2(bytes(copies_of(root)), MNT_DETACH | UMOUNT_NOFOLLOW)
    # This also detaches the copies of the tree in all other mount namespaces.
    for directory in (tree, copies_of(root), tree.parent):
        with contextlib.suppress(FileNotFoundError):
            directory.rmdir()
