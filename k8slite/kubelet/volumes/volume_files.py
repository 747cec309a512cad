"""Volumes on disk: one directory per volume below the pod's directory.

Blocking file access, for a thread. Files of ConfigMaps, Secrets etc. are updated atomically, as in
the kubelet: they are written to a new directory, and the symbolic link `..data` is moved to it.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType

from k8slite.api.meta import Obj
from k8slite.kubelet.ids import change_owner, own_ids
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.volumes.volumes import Content, EmptyDirectory, Files, HostPath
from raftkv.base.linux.mounts import is_mount_point, remove_tree, unmount_below
from raftkv.base.linux.syscalls import MS_BIND, MS_SHARED, libc

PLUGINS: dict[type[Content], str] = {
    Files: "projected",
    EmptyDirectory: "empty-dir",
}
OF_GROUP = 0o2770


def set_up_volume(
    directory: Path,
    name: str,
    content: Files | EmptyDirectory | HostPath,
    *,
    group: int | None = None,
) -> Path:
    """Create or update the volume, and return its path. Raises ConfigFailure or OSError."""
    if isinstance(content, HostPath):
        return _host_path(content)
    path = directory / f"kubernetes.io~{PLUGINS[type(content)]}" / name
    if isinstance(content, EmptyDirectory):
        _empty_directory(path, content, group if os.geteuid() == 0 else None)
        return path
    path.mkdir(parents=True, exist_ok=True)
    path.chmod(0o755)
    if content.secret and os.geteuid() == 0 and not os.path.ismount(path):
        _mount_tmpfs(path, 0, 0o755, None)
    write_files(path, content.entries, group=group, owners=content.owners)
    return path


def _empty_directory(path: Path, content: EmptyDirectory, group: int | None) -> None:
    """Create the directory, writable for all users. Its mode is not changed later, as containers
    may set it.
    """
    mode = 0o777 if group is None else 0o2777
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        fresh = path.with_name(f".{path.name}")  # so that a crash leaves no wrong mode
        fresh.mkdir(exist_ok=True)
        if group is not None:
            change_owner(fresh, -1, group)
        fresh.chmod(mode)
        fresh.rename(path)
    if content.memory and os.geteuid() == 0 and not os.path.ismount(path):
        known = group is not None and own_ids().has_group(group)
        sticky = mode | 0o1000  # as the kernel makes them, and the kubelet leaves them
        _mount_tmpfs(path, content.size_bytes, sticky, group if known else None)


def _host_path(content: HostPath) -> Path:
    path = Path(content.path)
    wanted = content.type
    if wanted == "DirectoryOrCreate":
        path.mkdir(parents=True, exist_ok=True, mode=0o755)
    elif wanted == "FileOrCreate" and not path.exists():
        path.touch(mode=0o644)
    checks = {
        "Directory": (path.is_dir, "a directory"),
        "DirectoryOrCreate": (path.is_dir, "a directory"),
        "File": (path.is_file, "a file"),
        "FileOrCreate": (path.is_file, "a file"),
        "Socket": (path.is_socket, "a socket file"),
        "CharDevice": (path.is_char_device, "a character device"),
        "BlockDevice": (path.is_block_device, "a block device"),
    }
    if wanted in checks and not checks[wanted][0]():
        raise ConfigFailure(f"hostPath type check failed: {path} is not {checks[wanted][1]}")
    if not path.exists():
        path.mkdir(parents=True, mode=0o755)  # as container runtimes do for a missing source
    return path


def _mount_tmpfs(path: Path, size_bytes: int, mode: int, group: int | None) -> None:
    """Mount a tmpfs if that is permitted.

    In most containers even root may not mount. The files then stay on disk, as in rootless mode.
    """
    options = f"mode={mode:o},gid={group or 0}" + (f",size={size_bytes}" if size_bytes else "")
    failed = libc.mount(b"tmpfs", os.fsencode(path), b"tmpfs", 0, options.encode())
    if failed and ctypes.get_errno() not in (errno.EPERM, errno.EACCES):
        raise OSError(ctypes.get_errno(), f"cannot mount a tmpfs on {path}")


def share(path: Path) -> None:
    """Make the directory a shared mount, so that containers with mount propagation see mounts below
    it. It gets its own mount, as the host's may be private. Raises OSError.
    """
    name = os.fsencode(path)
    own = is_mount_point(path)
    if (not own and libc.mount(name, name, None, MS_BIND, None)) or libc.mount(
        None, name, None, MS_SHARED, None
    ):
        raise OSError(ctypes.get_errno(), f"cannot share the mounts below {path}")


def give_to_group(top: Path, pod: Obj) -> None:
    """Give all files to the pod's fsGroup, if it has one and we are root. With OnRootMismatch, skip
    this if the top directory has that group and its permissions. Raises OSError."""
    context = pod["spec"].get("securityContext") or {}
    group = context.get("fsGroup")
    if group is None or os.geteuid() != 0:
        return
    top = top.resolve()  # it may be a link itself; links in it stay whose they are
    found = top.stat()
    is_done = found.st_gid == group and found.st_mode & OF_GROUP == OF_GROUP
    if is_done and context.get("fsGroupChangePolicy") == "OnRootMismatch":
        return
    for directory, _, files in os.walk(top):
        for path in (directory, *(os.path.join(directory, name) for name in files)):
            if not os.path.islink(path):
                change_owner(path, -1, group)
                bits = OF_GROUP if path == directory else 0o660
                os.chmod(path, os.stat(path).st_mode | bits)


def write_files(
    directory: Path,
    entries: Mapping[str, tuple[bytes, int]],
    *,
    group: int | None = None,
    owners: Mapping[str, int] = MappingProxyType({}),
) -> bool:
    """Write exactly these files to the directory, and return whether anything changed."""
    data = directory / "..data"
    # A non-root user cannot read files of mode 0 to compare them, so they are written again.
    with contextlib.suppress(PermissionError):
        if data.is_dir() and _read_files(data) == {p: c for p, (c, _) in entries.items()}:
            return False
    old = os.readlink(data) if data.is_symlink() else None
    fresh = Path(tempfile.mkdtemp(prefix="..", dir=directory))
    fresh.chmod(0o755)
    for name, (content, mode) in entries.items():
        path = fresh / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        if os.geteuid() == 0 and (group is not None or name in owners):
            change_owner(path, owners.get(name, -1), -1 if group is None else group)
        if os.geteuid() == 0 and group is not None:
            mode |= 0o440
        path.chmod(mode)
    link = directory / "..data_tmp"
    link.unlink(missing_ok=True)
    link.symlink_to(fresh.name)
    link.rename(data)
    tops = dict.fromkeys(name.split("/")[0] for name in entries)
    for top in tops:
        if not (directory / top).is_symlink():
            (directory / top).symlink_to(f"..data/{top}")
    for path in directory.iterdir():
        if path.is_symlink() and not path.name.startswith("..") and path.name not in tops:
            path.unlink()
    if old is not None:
        shutil.rmtree(directory / old, ignore_errors=True)
    return True


def _read_files(directory: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(directory)): path.read_bytes()
        for path in sorted(directory.rglob("*"))
        if path.is_file()
    }


def remove_pod_directory(directory: Path) -> None:
    """Unmount everything below the directory, then delete it. Follows no symbolic links."""
    unmount_below(directory)
    with contextlib.suppress(FileNotFoundError):
        remove_tree(directory)
