"""Backs a volume with its own virtual disk, which can be slow, fill up or lose power.

    DIRECTORY  <-  ext4  <-  loop device  <-  FUSE  <-  disk_server.py  <-  image

Each part holds the next, so all of them end when the directory is unmounted. While the image
exists it has the volume's data, and the directory below the mount is empty. `Disk.release` moves
the data back, so a stopped cluster has only plain directories. Everything here needs root, blocks,
and raises OSError.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import hashlib
import os
import shutil
import stat
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import attrs

from k8slite.cloud import disk_remains, disk_server
from k8slite.cloud.disk_server import (
    COUNTERS,
    FAULTS,
    IS_HEALED,
    IS_OFF,
    OFF,
    READABLE,
    SETTINGS,
)
from k8slite.pinned_code import require_unchanged
from raftkv.base.linux.syscalls import (
    FSCONFIG_CMD_CREATE,
    FSCONFIG_SET_STRING,
    MNT_DETACH,
    SYS_FSCONFIG,
    SYS_FSMOUNT,
    SYS_FSOPEN,
    UMOUNT_NOFOLLOW,
    checked,
    libc,
)

DISK_BYTES: Final = 32 << 30
"""The size of every disk. Its image is sparse."""
BLOCK_BYTES: Final = 4096
MKFS: Final = (
    *("mkfs.ext4", "-q", "-F", "-m", "0", "-b", str(BLOCK_BYTES), "-J", "size=32"),
    *("-E", "nodiscard,lazy_itable_init,lazy_journal_init"),
)
MOUNT_OPTIONS: Final = b"commit=3600,discard,noauto_da_alloc,noinit_itable,errors=remount-ro"
"""Without the periodic commit, a power loss takes what was not synced also after some seconds. With
`discard`, the image gives the space of deleted files back. Without `noauto_da_alloc`, ext4 would
write back a file that replaces another, and so hide a missing fsync before a rename.
"""
PATH: Final = "/usr/sbin:/usr/bin:/sbin:/bin"
UNMOUNT_SECONDS: Final = 5.0
OFF_SECONDS: Final = 30.0

LOOP_MAJOR, LOOP_CONFIGURE, LOOP_CTL_GET_FREE, LO_FLAGS_AUTOCLEAR = 7, 0x4C0A, 0x4C82, 4


def missing() -> str:
    """Return what this machine lacks for disks, besides root, or "" if nothing."""
    for device, module in (("/dev/loop-control", "loop"), ("/dev/fuse", "fuse")):
        if not os.path.exists(device):
            return f"{device} (try `modprobe {module}`)"
    return "" if shutil.which(MKFS[0], path=PATH) else f"{MKFS[0]} (install e2fsprogs)"


def home_of(volumes: Path) -> Path:
    """Return where a cluster with this directory of volumes keeps its disks.

    Backups leave it out.
    """
    return volumes / ".disks"


@attrs.frozen
class Disk:
    """The virtual disk of a directory, which may not exist yet. `home` comes from `home_of`."""

    home: Path
    directory: Path

    def _file(self, name: str) -> Path:
        key = os.fsencode(os.path.relpath(self.directory, self.home))
        return self.home / hashlib.sha256(key).hexdigest()[:16] / name

    @property
    def control_file(self) -> Path:
        """The file through which other processes set the faults of the disk's server."""
        return self._file("control")

    def exists(self) -> bool:
        return self._file("image").exists()

    def is_mounted(self) -> bool:
        """Return whether the directory is on this disk, and the disk works."""
        if not (self.exists() and _is_loop_mount(self.directory)):
            return False
        is_off = self._file("control").read_bytes()[IS_OFF]
        return not is_off and _is_served(self._file("image"))

    def mount(self) -> None:
        """Put the directory on its disk, with the files it has. No process may be using it."""
        if self.is_mounted():
            return
        if not self.exists():
            self._create()
        self._eject()
        self._attach(self._file("image"), self.directory)

    def set_faults(self, *, delay: float = 0.0, hangs: bool = False, full: bool = False) -> None:
        """Replace the faults of the disk. They last until it is unmounted."""
        if not self.is_mounted():
            return
        self._control(FAULTS, SETTINGS.pack(False, False, hangs, delay)[FAULTS:])
        with _opened(self.directory) as held:  # so that the device stays this one
            device = os.fstat(held).st_dev
            image = self._file("image")
            if os.major(device) == LOOP_MAJOR and device != image.stat().st_dev:
                name = Path(f"/sys/dev/block/{LOOP_MAJOR}:{os.minor(device)}").resolve().name
                # Unlike a large file, this is invisible, and deleting files makes no room.
                reserved = Path("/sys/fs/ext4", name, "reserved_clusters")
                wanted = DISK_BYTES // BLOCK_BYTES - 1 if full else BLOCK_BYTES
                if int(reserved.read_text()) != wanted:
                    reserved.write_text(str(wanted))

    def heal(self) -> None:
        """Let syncs through from now on, whatever faults are set later."""
        self._control(IS_HEALED, b"\1")

    def sync(self) -> None:
        """Make the files durable, unless the disk hangs."""
        if self.is_mounted() and not self.control_file.read_bytes()[FAULTS]:
            _run("sync", "-f", self.directory)

    def counters(self) -> tuple[int, int]:
        """Return how many syncs were delayed, and how many were held."""
        with contextlib.suppress(FileNotFoundError, struct.error):
            return COUNTERS.unpack_from(self.control_file.read_bytes(), SETTINGS.size)
        return 0, 0

    def power_off(self, *, keeps: bool = False) -> None:
        """Simulate power loss: discard unsynced writes and abort all pending I/O.

        They fail, unless `power_cycle` is going to keep a part: that must read the files first.
        """
        self._control(IS_OFF, bytes([READABLE if keeps else OFF]))

    def power_cycle(self, keep: float = 0.0, seed: str = "") -> int:
        """Remount the disk. No process may be using it.

        Of what was not synced, it keeps about the share `keep`, chosen by the seed. Returns the
        bytes that were kept.
        """
        if keep and _is_loop_mount(self.directory) and _is_served(self._file("image")):
            return self._power_cycle_keeping(keep, seed)
        self.power_off()
        self._eject()
        self._attach(self._file("image"), self.directory)
        return 0

    def _power_cycle_keeping(self, share: float, seed: str) -> int:
        self.power_off(keeps=True)
        with tempfile.TemporaryDirectory(dir=self._file("")) as temporary:
            copy = Path(temporary, "files")
            try:
                _run("cp", "-a", "--attributes-only", self.directory, copy)
                saved = disk_remains.save(self.directory, copy)
                self.power_off()
                self._eject()
                with open(self._file("image"), "rb") as image:
                    _lock(image.fileno(), OFF_SECONDS)  # its server has dropped the cache by then
                    flushed = disk_remains.flushed_files(saved, image.fileno())
            finally:
                self.power_cycle()
            kept = disk_remains.keep_part(self.directory, saved, share, seed, flushed)
        _run("sync", "-f", self.directory)
        return kept

    def release(self) -> None:
        """Move the data back to the plain directory, and delete the disk."""
        if self.exists() and self.directory.is_dir():
            if self.is_mounted():
                self.heal()
                _run("sync", "-f", self.directory)
            self._eject()
            with self._aside(self._file("image")) as files:
                _run("cp", "-a", f"{files}/.", self.directory)
            _run("sync", "-f", self.directory)
            self._file("image").unlink()
        self.discard()

    def forget(self) -> None:
        """Delete the data, also while it is in use. `discard` removes the rest."""
        self.power_off()
        self._file("image").unlink(missing_ok=True)

    def discard(self) -> None:
        """Delete the disk with its data, if there is one. The directory is empty then."""
        if self._file("").exists():
            self.power_off()
            _unmount(self._file("aside"))
            if (self.exists() and self.directory.is_dir()) or _is_loop_mount(self.directory):
                self._eject()
            shutil.rmtree(self._file(""))

    def _create(self) -> None:
        """Create the disk image.

        It is renamed into place once complete, so a crash loses nothing.
        """
        if os.path.ismount(self.directory) or self.directory.is_symlink():
            raise OSError(f"{self.directory} is no plain directory")
        self.discard()
        self._file("aside").mkdir(parents=True)
        self._file("directory").symlink_to(os.path.relpath(self.directory, self._file("")))
        self._file("control").write_bytes(bytes(SETTINGS.size + COUNTERS.size))
        draft = self._file("draft")
        with open(draft, "wb") as file:
            file.truncate(DISK_BYTES)
        _run(*MKFS, draft)
        with self._aside(draft) as files:
            (files / "lost+found").rmdir()  # databases insist on an empty directory
            _run("cp", "-a", f"{self.directory}/.", files)
            _run("sync", "-f", files)
        draft.rename(self._file("image"))
        with _opened(self._file("")) as directory:
            os.fsync(directory)

    @contextlib.contextmanager
    def _aside(self, image: Path) -> Iterator[Path]:
        """Mount an image where no pod sees it."""
        place = self._file("aside")
        _unmount(place)  # after a crash
        self._attach(image, place)
        try:
            yield place
        finally:
            _unmount(place)
            _renew(place)

    def _eject(self) -> None:
        _unmount(self.directory)
        clear(self.directory)
        _renew(self.directory)

    def _control(self, offset: int, settings: bytes) -> None:
        with contextlib.suppress(FileNotFoundError), open(self._file("control"), "r+b") as file:
            os.pwrite(file.fileno(), settings, offset)

    def _attach(self, image: Path, place: Path) -> None:
        with contextlib.ExitStack() as stack:

            def opened(fd: int) -> int:
                stack.callback(os.close, fd)
                return fd

            stored = opened(os.open(image, os.O_RDWR))
            if not _lock(stored, UNMOUNT_SECONDS):  # somebody still has a file open on it
                self.power_off()
                if not _lock(stored, OFF_SECONDS):
                    raise OSError(f"the disk of {self.directory} is still in use")
            self._control(0, bytes(SETTINGS.size))
            disk_server.fail_writes(str(self.control_file), ())
            control = opened(os.open(self._file("control"), os.O_RDWR))
            undo = stack.enter_context(tempfile.TemporaryFile(dir=self._file("")))
            served = opened(_serve(stored, control, undo.fileno()))
            os.fstat(served)  # older kernels do not ask FUSE for the size, and would take it for 0
            device = f"/proc/self/fd/{opened(_open_loop(served))}"
            source = os.fsencode(os.readlink(device))
            target = os.fsencode(place)
            checked(libc.mount(source, target, b"ext4", 0, MOUNT_OPTIONS), f"mount {place}")


def make_home(home: Path) -> None:
    """Create the directory for disks and test one disk, cleaning up if that fails."""
    trial = Disk(home, home.with_name(".trial"))
    try:
        home.mkdir(mode=0o700, parents=True)
        trial.directory.mkdir(exist_ok=True)
        trial.mount()
        trial.set_faults(full=True)
    except OSError as error:
        trial.discard()
        shutil.rmtree(home, ignore_errors=True)
        raise OSError(f"this machine allows no disks for volumes: {error}") from error
    finally:
        trial.discard()
        shutil.rmtree(trial.directory, ignore_errors=True)


def disks_in(home: Path) -> list[Disk]:
    """Return the disks of a cluster, also incomplete ones."""
    links = (each / "directory" for each in sorted(home.glob("*")))
    places = (link.parent / link.readlink() for link in links if link.is_symlink())
    return [Disk(home, Path(os.path.normpath(place))) for place in places]


def heal_all(home: Path) -> None:
    """Heal all disks. Call this before killing processes, which cannot exit while I/O hangs."""
    for disk in disks_in(home):
        disk.heal()


def forget_all(home: Path) -> None:
    """Give up the data of all disks, so that `release_all` has nothing to copy."""
    for disk in disks_in(home):
        disk.forget()


def release_all(home: Path) -> None:
    """Turn all volumes into plain directories again. No pod may be running."""
    failures = []
    for disk in disks_in(home):
        try:
            disk.release()
        except OSError as error:
            failures.append(f"the data of {disk.directory} cannot be moved off its disk: {error}")
    if failures:
        raise OSError("; ".join(failures))
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(home)


def clear(directory: Path) -> None:
    """Delete everything in a directory. Follows no link."""
    _run("find", directory, "-xdev", "-mindepth", "1", "-delete")


def _renew(directory: Path) -> None:
    """Replace an empty directory by one like it. That ends the mounts on it in all other mount
    namespaces, such as those of unrelated containers, which would keep the loop device.
    """
    old = directory.stat()
    fresh = directory.with_name(f".{directory.name}.new")
    fresh.mkdir(exist_ok=True)
    os.chown(fresh, old.st_uid, old.st_gid)
    fresh.chmod(old.st_mode)
    fresh.rename(directory)


def _is_loop_mount(path: Path) -> bool:
    return os.path.ismount(path) and os.major(path.lstat().st_dev) == LOOP_MAJOR


def _unmount(path: Path) -> None:
    """Unmount a disk if there is one. Raises OSError if something else is mounted there."""
    while _is_loop_mount(path):
        checked(libc.umount2(os.fsencode(path), MNT_DETACH | UMOUNT_NOFOLLOW), f"unmount {path}")
    if os.path.ismount(path):
        raise OSError(f"{path} is mounted, and not by k8slite: unmount it first")


def _lock(image: int, seconds: float) -> bool:
    """Lock an image. Its server inherits the lock, so two never serve one image."""
    ends_at = time.monotonic() + seconds
    while True:
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(image, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
        if time.monotonic() >= ends_at:
            return False
        time.sleep(0.005)


def _is_served(image: Path) -> bool:
    with open(image, "rb") as file:
        return not _lock(file.fileno(), 0.0)


def _serve(image: int, control: int, undo: int) -> int:
    """Start the server of an image, and open the file that it serves. That file has no path."""
    with contextlib.ExitStack() as mounts:
        with open("/dev/fuse", "r+b", buffering=0) as fuse:
            context = checked(libc.syscall(SYS_FSOPEN, b"fuse", 1), "use FUSE")
            mounts.callback(os.close, context)
            options = {"fd": fuse.fileno(), "rootmode": 100600, "user_id": 0, "group_id": 0}
            for name, value in options.items():
                words = name.encode(), str(value).encode()
                checked(libc.syscall(SYS_FSCONFIG, context, FSCONFIG_SET_STRING, *words, 0), name)
            created = libc.syscall(SYS_FSCONFIG, context, FSCONFIG_CMD_CREATE, None, None, 0)
            checked(created, "use FUSE")
            mount = checked(libc.syscall(SYS_FSMOUNT, context, 1, 0), "use FUSE")
            mounts.callback(os.close, mount)
            os.set_blocking(fuse.fileno(), False)
            fds = (fuse.fileno(), image, control, undo)
            require_unchanged(disk_server.__file__)
            _run(sys.executable, "-I", "-S", disk_server.__file__, *map(str, fds), fds=fds)
        return os.open(f"/proc/self/fd/{mount}", os.O_RDWR)


def _open_loop(file: int) -> int:
    """Create a loop device for an open file. It is freed once neither open nor mounted."""
    config = struct.pack("=II52xI240x", file, disk_remains.SECTOR_BYTES, LO_FLAGS_AUTOCLEAR)
    with open("/dev/loop-control", "rb") as control:
        while True:
            loop = os.open(_loop_device(fcntl.ioctl(control, LOOP_CTL_GET_FREE)), os.O_RDWR)
            try:
                fcntl.ioctl(loop, LOOP_CONFIGURE, config)
                return loop
            except OSError as error:
                os.close(loop)
                if error.errno != errno.EBUSY:  # otherwise somebody else was faster
                    raise


def _loop_device(number: int) -> str:
    """Return a loop device's path. A container's /dev lacks devices created after it started."""
    path = f"/dev/loop{number}"
    if not os.path.exists(path):
        major, minor = Path(f"/sys/block/loop{number}/dev").read_text().split(":")
        with contextlib.suppress(FileExistsError):
            os.mknod(path, stat.S_IFBLK | 0o600, os.makedev(int(major), int(minor)))
    return path


@contextlib.contextmanager
def _opened(directory: Path) -> Iterator[int]:
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield fd
    finally:
        os.close(fd)


def _run(*command: str | Path, fds: tuple[int, ...] = ()) -> None:
    """Run a command, or start a disk server if `fds` are given.

    A server is not marked as a cluster process, because those are killed before disks are released.
    """
    done = subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        env={**({} if fds else os.environ), "PATH": f"{PATH}:{os.environ.get('PATH', '')}"},
        pass_fds=fds,
        start_new_session=bool(fds),
        cwd="/",
        check=False,
    )
    if done.returncode:
        raise OSError(f"{command[0]} failed: {done.stderr.decode(errors='replace').strip()}")
