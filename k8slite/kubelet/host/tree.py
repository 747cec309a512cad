"""Mounts the root of an isolated host.

The tree is a shared mount, so the kubelet, process 1 and containers with mount propagation see each
other's mounts. None of them propagates to the machine's own directories.
"""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from k8slite.api.helpers.host_paths import is_within
from k8slite.kubelet.host.devices import fill_dev
from k8slite.kubelet.host.files import TREE_PREFIX, TREES, copies_of, disk_of, resolve_in, tree_of
from k8slite.kubelet.host.install import PLUGIN_MOUNT, add_plugin_launchers, find_reference_plugins
from k8slite.kubelet.host.kernel_settings import make_copies
from k8slite.kubelet.host.reboot_requests import FIFO, write_commands
from k8slite.kubelet.ids import own_ids
from k8slite.kubelet.paths import KEPT, KUBELET_DIRECTORY, LOG_DIRECTORY, Paths
from k8slite.kubelet.runtime.local.oci import cgroups
from k8slite.kubelet.runtime.shim.covers import Cover, cover_node, make_read_only
from k8slite.kubelet.runtime.shim.kernel import Failure
from k8slite.kubelet.volumes.volume_files import share
from raftkv.base.linux.mounts import mounts_below
from raftkv.base.linux.syscalls import (
    MNT_DETACH,
    MS_BIND,
    MS_NODEV,
    MS_NOEXEC,
    MS_NOSUID,
    MS_PRIVATE,
    MS_REC,
    MS_SHARED,
    MS_SLAVE,
    UMOUNT_NOFOLLOW,
    checked,
    libc,
)

log = logging.getLogger(__name__)

PROGRAM_DIRECTORIES: Final = ("usr", "bin", "sbin", "lib", "lib32", "lib64")
"""The machine's programs and libraries, which the host sees through overlays."""
WRITABLE_IN_USR: Final = (
    "bin", "lib", "lib/modules", "libexec", "local", "local/bin", "local/lib", "local/sbin",
    "local/share", "local/share/ca-certificates", "sbin", "share", "src",
)  # fmt: skip
"""A rootless host cannot write in the directories of the machine's root, so it gets its own."""
RESTRICTIONS: Final = MS_NOSUID | MS_NODEV | MS_NOEXEC


def mount_tree(
    root: Path,
    mounts: Sequence[tuple[str, str, bool]],
    covers: list[Cover],
    is_of_a_cluster: Callable[[Path], bool],
) -> None:
    """Mount everything except /proc, in the node's network namespace. Raises OSError.

    `mounts` and `is_of_a_cluster` are those of `IsolatedHost`.
    """
    tree = tree_of(root)
    tree.parent.mkdir(mode=0o700)  # the machine's other users must not reach the node's files
    tree.mkdir()
    _mount(disk_of(root) / "root", tree, flags=MS_BIND)
    _mount("none", tree, flags=MS_PRIVATE)  # or the next mounts would appear on the disk too
    commands = root / "runtime" / "commands"
    write_commands(commands)
    for name in PROGRAM_DIRECTORIES:
        _mount_programs(disk_of(root), tree, name, commands / name)
    _mount_run(tree)
    _mount_dev(tree)
    _mount_copies(copies_of(root), covers)
    _mount_sys(root, covers)
    if plugins := find_reference_plugins():
        add_plugin_launchers(tree, plugins)
        _bind(plugins, tree, PLUGIN_MOUNT, read_only=True)
    _mount_kubelet_files(Paths(root), tree)
    for inner, outer, read_only in reversed(mounts):
        if os.path.exists(outer):
            _mount_users_files(Path(outer).resolve(), tree, inner, read_only, is_of_a_cluster)
            _uncover_kubelet_files(Paths(root), tree, inner)
    _mount("none", tree, flags=MS_REC | MS_SHARED)


def _uncover_kubelet_files(paths: Paths, tree: Path, mounted: str) -> None:
    """Mount the kubelet's directories again, inside a user's mount that has hidden them."""
    for path, directory in paths.live().items():
        if not is_within(path, mounted):
            continue
        try:
            _mount(directory, _mount_point(tree, path), flags=MS_BIND | MS_REC)
        except OSError as error:
            log.warning(
                "the mount at %s hides %s, and has no room for it: %s", mounted, path, error
            )


def _mount_users_files(
    source: Path, tree: Path, path: str, read_only: bool, is_of_a_cluster: Callable[[Path], bool]
) -> None:
    """Bind a directory with the mounts in it, except those of clusters, which it may contain.

    A copy of such a mount would keep a node's directory or a volume busy, and from being deleted.
    """
    _bind(source, tree, path, read_only=read_only)
    target = resolve_in(tree, path)
    if TREES.is_relative_to(source):  # or the trees of nodes that boot later would appear here
        _mount("none", target, flags=MS_REC | MS_PRIVATE)
    for point in mounts_below(target):
        original = source / point.relative_to(target)
        if point != target and (is_of_a_cluster(original) or _is_in_a_tree(original)):
            libc.umount2(bytes(point), MNT_DETACH | UMOUNT_NOFOLLOW)  # a user namespace may not
    for point in mounts_below(target) if read_only else ():
        with contextlib.suppress(Failure, OSError):  # another mount hides it, or it is not ours
            make_read_only(str(point))


def _is_in_a_tree(path: Path) -> bool:
    return str(path).startswith(str(TREES / TREE_PREFIX))


def _mount_programs(disk: Path, tree: Path, name: str, commands: Path) -> None:
    """Overlay a directory of the machine with the node's own `commands`, and with its changes."""
    source = Path("/", name)
    if source.is_symlink():
        with contextlib.suppress(FileExistsError):
            (tree / name).symlink_to(os.readlink(source))
        return
    if not source.is_dir():
        return
    upper, work = disk / "upper" / name, disk / "work" / name
    for directory in (upper, work, commands):
        directory.mkdir(parents=True, exist_ok=True)
    for inner in WRITABLE_IN_USR if name == "usr" else ():
        if not (source / inner).is_symlink() and not os.path.lexists(upper / inner):
            resolve_in(upper, inner).mkdir(parents=True, exist_ok=True)
    try:
        _mount_overlay([commands, source], upper, work, _mount_point(tree, name))
    except OSError:
        # A user namespace may not overlay a directory that contains mounts, as /usr does on WSL.
        _bind(source, tree, name, read_only=True)


def _mount_overlay(lowers: list[Path], upper: Path, work: Path, target: Path) -> None:
    with contextlib.ExitStack() as stack:

        def opened(path: Path) -> str:
            fd = os.open(path, os.O_PATH | os.O_CLOEXEC)  # its path may contain commas or colons
            stack.callback(os.close, fd)
            return f"/proc/self/fd/{fd}"

        options = [
            "index=off" if own_ids().is_whole else "userxattr",
            f"lowerdir={':'.join(map(opened, lowers))}",
            f"upperdir={opened(upper)}",
            f"workdir={opened(work)}",
        ]
        _mount("overlay", target, "overlay", options=",".join(options))


def _mount_run(tree: Path) -> None:
    _mount("tmpfs", _mount_point(tree, "run"), "tmpfs", options="mode=755")
    for directory in ("run/lock", "run/netns", "proc"):
        _mount_point(tree, directory)
    os.mkfifo(resolve_in(tree, FIFO), 0o600)


def _mount_dev(tree: Path) -> None:
    dev = _mount_point(tree, "dev")
    _mount("tmpfs", dev, "tmpfs", MS_NOSUID, "mode=755,size=64m")
    _mount("tmpfs", _mount_point(tree, "dev/shm"), "tmpfs", MS_NOSUID | MS_NODEV)
    terminals = "newinstance,ptmxmode=0666,mode=0620"
    _mount("devpts", _mount_point(tree, "dev/pts"), "devpts", MS_NOSUID | MS_NOEXEC, terminals)
    fill_dev(dev)


def _mount_copies(copies: Path, covers: list[Cover]) -> None:
    copies.mkdir()
    _mount("settings", copies, "tmpfs", RESTRICTIONS, "mode=755,size=0")  # df omits it, like /proc
    _mount("none", copies, flags=MS_PRIVATE)
    make_copies(copies, covers)


def _mount_sys(root: Path, covers: list[Cover]) -> None:
    tree = tree_of(root)
    _mount("sysfs", _mount_point(tree, "sys"), "sysfs", RESTRICTIONS)
    cover_node(str(tree), "/sys", covers, str(copies_of(root)))
    _mount_cgroups(tree, cgroups.place_of(root))
    with contextlib.suppress(OSError):  # user namespaces and some kernels have no bpffs
        _mount("bpf", tree / "sys/fs/bpf", "bpf", RESTRICTIONS, "mode=700")


def _mount_cgroups(tree: Path, group: str) -> None:
    """Show the node's own cgroup as the root of each hierarchy, or else the machine's read-only."""
    _bind(Path("/sys/fs/cgroup"), tree, "sys/fs/cgroup")
    for point in mounts_below(tree / "sys/fs/cgroup"):
        make_read_only(str(point))
    for hierarchy in cgroups.trees() if cgroups.can_make(group) else ():
        (hierarchy / group).mkdir(exist_ok=True)
        _bind(hierarchy / group, tree, str(hierarchy))


def _mount_kubelet_files(paths: Paths, tree: Path) -> None:
    """Show the kubelet's directories where node agents expect them."""
    for directory in (paths.log_links, paths.logs, paths.root / "manifests"):
        directory.mkdir(parents=True, exist_ok=True)
    _bind(paths.node_logs, tree, LOG_DIRECTORY)
    _bind(paths.logs, tree, f"{LOG_DIRECTORY}/pods")
    _bind(paths.root / "manifests", tree, "/etc/kubernetes/manifests")
    for name in KEPT:
        directory = paths.root / name
        directory.mkdir(exist_ok=True)
        if directory in (paths.pods, paths.plugins):  # the kubelet must see the mounts of drivers
            share(directory)
        target = _mount_point(tree, f"{KUBELET_DIRECTORY}/{name}")
        _mount(directory, target, flags=MS_BIND | MS_REC)


def _bind(source: Path, tree: Path, path: str, *, read_only: bool = False) -> None:
    """Bind a file or directory into the tree. Mounts propagate only from the source to the tree."""
    target = _mount_point(tree, path, is_file=not source.is_dir())
    _mount(source, target, flags=MS_BIND | MS_REC)
    _mount("none", target, flags=MS_REC | MS_SLAVE)
    if read_only:
        make_read_only(str(target))


def _mount_point(tree: Path, path: str, *, is_file: bool = False) -> Path:
    target = resolve_in(tree, path)
    if is_file and not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        target.touch()
    elif not target.exists():
        target.mkdir(parents=True)
    return target


def _mount(
    source: str | Path, target: Path, kind: str = "", flags: int = 0, options: str = ""
) -> None:
    result = libc.mount(os.fsencode(source), bytes(target), kind.encode(), flags, options.encode())
    checked(result, f"mount {kind or source} on {target}")
