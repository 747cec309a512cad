"""User namespaces, in which the processes of an ordinary user's cluster have root's capabilities.

Inside, processes see the machine's files and network as before, and can mount file systems and
create and configure network namespaces. The user is root there. With newuidmap (Debian package
uidmap) and ranges in /etc/subuid and /etc/subgid, the ids 1 to 65536 exist too. Otherwise root is
the only user.

Imports no library, because the zygote runs this before other imports.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import pwd
import shutil
import signal
import stat
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NoReturn

from k8slite.cluster.host.file_systems import file_system_of, nearest_directory
from k8slite.text_files import read_host_file

__all__ = [
    "IDS_MAX",
    "NO_NAMESPACES",
    "NO_OVERLAY",
    "NO_PROC",
    "as_root",
    "become_first",
    "enter",
    "has_other_ids",
    "is_machines_root",
    "is_needed",
    "missing",
    "subordinate_ids",
    "why_no_overlay",
]

CLONE_NEWNS: Final = 0x00020000
CLONE_NEWUTS: Final = 0x04000000
CLONE_NEWIPC: Final = 0x08000000
CLONE_NEWUSER: Final = 0x10000000
CLONE_NEWPID: Final = 0x20000000
CLONE_NEWNET: Final = 0x40000000
MS_BIND: Final = 0x1000
MS_REC: Final = 0x4000
MS_SLAVE: Final = 1 << 19
PR_SET_PDEATHSIG: Final = 1
IDS_MAX: Final = 65536
FIRST_DESCRIPTORS: Final = 1024
"""More descriptors than a process has at its start."""
RUN: Final = Path("/run")
OURS: Final = ("netns", "xtables.lock")
"""The files made anew in the namespace's /run, as its root cannot write to the machine's."""
NO_NAMESPACES: Final = "this machine does not allow ordinary users to create user namespaces"
NO_PROC: Final = "/proc cannot be mounted for containers, because parts of it are hidden here"
NO_OVERLAY: Final = "overlayfs does not work"
MASQUERADE: Final = "*nat\n-A POSTROUTING -j MASQUERADE\nCOMMIT\n"

_libc = ctypes.CDLL(None, use_errno=True)


def _checked(result: int, what: str) -> None:
    if result:
        code = ctypes.get_errno()
        raise OSError(code, f"{what}: {os.strerror(code)}")


def _mount(source: str, target: str, kind: str, flags: int = 0, options: str = "") -> None:
    words = (os.fsencode(source), os.fsencode(target), kind.encode())
    result = _libc.mount(*words, ctypes.c_ulong(flags), os.fsencode(options))
    _checked(result, f"mount {kind} on {target}")


def is_needed() -> bool:
    """Whether this process lacks root's rights over the cluster's resources."""
    return os.geteuid() != 0


def is_machines_root() -> bool:
    """Whether this process is root, and not only that of a user namespace."""
    whole = read_host_file("/proc/self/uid_map").split() in ([], ["0", "0", "4294967295"])
    return os.geteuid() == 0 and whole


# --- ids -----------------------------------------------------------------------------------------


def subordinate_ids(file: str, uid: int) -> tuple[int, int] | None:
    """The user's first range of IDS_MAX ids in /etc/subuid or /etc/subgid: start, count."""
    names = {str(uid)}
    with contextlib.suppress(KeyError):
        names.add(pwd.getpwuid(uid).pw_name)
    for line in read_host_file(file).splitlines():
        name, _, span = line.strip().partition(":")
        first, _, count = span.partition(":")
        if name in names and first.isdecimal() and count.isdecimal() and int(count) >= IDS_MAX:
            return int(first), IDS_MAX
    return None


def _mappings(uid: int, gid: int) -> list[list[str]] | None:
    """The commands that map the user's ranges, without the pid argument."""
    found = []
    for command, file, own in (
        ("newuidmap", "/etc/subuid", uid),
        ("newgidmap", "/etc/subgid", gid),
    ):
        program, ids = shutil.which(command), subordinate_ids(file, uid)
        if program is None or ids is None:
            return None
        found.append([program, "0", str(own), "1", "1", *map(str, ids)])
    return found


def has_other_ids() -> bool:
    """Whether the calling user can map more ids than his own."""
    return _mappings(os.geteuid(), os.getegid()) is not None


def _unshare(flags: int) -> None:
    """Create namespaces and map ids. Raises OSError."""
    uid, gid = os.geteuid(), os.getegid()
    commands = _mappings(uid, gid)
    # Several ids can only be mapped by a process outside, which waits until we are inside.
    reader, writer = os.pipe2(os.O_CLOEXEC)
    helper = os.fork() if commands else 0
    if commands and helper == 0:
        os.close(writer)
        _map_parent(commands, reader)
    os.close(reader)
    try:
        _checked(_libc.unshare(CLONE_NEWUSER | flags), "make a user namespace")
        os.write(writer, b"1") if helper else None
    finally:
        os.close(writer)
        status = os.waitpid(helper, 0)[1] if helper else 1
    if status:
        for name, text in (
            ("setgroups", "deny"),
            ("uid_map", f"0 {uid} 1"),
            ("gid_map", f"0 {gid} 1"),
        ):
            Path("/proc/self", name).write_text(text)


def _map_parent(commands: list[list[str]], reader: int) -> NoReturn:
    code = 1
    try:
        parent = str(os.getppid())
        if os.read(reader, 1):
            done = [
                subprocess.run([program, parent, *rest], capture_output=True, check=False)
                for program, *rest in commands
            ]
            code = int(any(each.returncode for each in done))
    finally:
        os._exit(code)


# --- ways in -------------------------------------------------------------------------------------


def enter(flags: int = 0) -> None:
    """Become root in new user and mount namespaces. The process must have a single thread.

    Raises OSError if that is forbidden.
    """
    _unshare(CLONE_NEWNS | CLONE_NEWIPC | flags)
    _mount("none", "/", "", MS_REC | MS_SLAVE)


def _own_namespaces(flags: int) -> None:
    _checked(_libc.unshare(CLONE_NEWNS | CLONE_NEWIPC | flags), "make namespaces")
    _mount("none", "/", "", MS_REC | MS_SLAVE)


def become_first() -> None:
    """Enter, and continue as the first process of a new PID namespace. When it ends, the kernel
    kills all of its descendants. Raises OSError.

    The calling process stays outside, waits, and exits with the same code. If it is killed, so is
    the new process.
    """
    enter(CLONE_NEWPID)
    pid = os.fork()
    if pid:
        os.closerange(3, FIRST_DESCRIPTORS)
        _, status = os.waitpid(pid, 0)
        os._exit(os.waitstatus_to_exitcode(status) & 0xFF)
    _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    _mount("proc", "/proc", "proc", 0, "")
    _own_run()


def _own_run() -> None:
    """Mount a writable /run with the contents of the machine's."""
    old = os.open(RUN, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        _mount("tmpfs", str(RUN), "tmpfs", 0, "mode=755")
        within = f"/proc/self/fd/{old}"
        for name in os.listdir(within):
            if name not in OURS:
                with contextlib.suppress(OSError):  # inaccessible files are not needed
                    _bring(f"{within}/{name}", RUN / name)
    finally:
        os.close(old)


def _bring(source: str, target: Path) -> None:
    mode = os.lstat(source).st_mode
    if stat.S_ISLNK(mode):
        target.symlink_to(os.readlink(source))
        return
    if stat.S_ISDIR(mode):
        target.mkdir()
    else:
        target.touch()
    _mount(source, str(target), "", MS_BIND | MS_REC)


def as_root(work: Callable[[], None]) -> None:
    """Run a function with root's rights over the user's clusters, including files with other
    owners. Without user namespaces, and for root, it is called directly.

    Raises OSError with the message of the original error.
    """
    if not is_needed():
        work()
        return
    words = _in_child(work)
    if words == FORBIDDEN:
        work()
    elif words:
        raise OSError(words)


FORBIDDEN: Final = "no user namespace"


def _in_child(work: Callable[[], None], flags: int = 0) -> str:
    """Run a function in new namespaces, as their root. Returns the error message, or ""."""
    reader, writer = os.pipe2(os.O_CLOEXEC)
    parent, pid = os.getpid(), os.fork()
    if pid == 0:
        try:
            words = FORBIDDEN
            with contextlib.suppress(OSError):
                enter(flags) if is_needed() else _own_namespaces(flags)
                words = ""
                # If the command is killed, its work must stop too: it may be run again at once.
                _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
                if os.getppid() != parent:
                    os._exit(1)
                if flags & CLONE_NEWPID and (first := os.fork()):
                    os._exit(os.waitstatus_to_exitcode(os.waitpid(first, 0)[1]) & 0xFF)
            if not words:
                try:
                    work()
                except OSError as error:
                    words = str(error) or "it failed"
            os.write(writer, words.encode(errors="replace")[:4000])
            os._exit(0)
        finally:
            os._exit(1)
    os.close(writer)
    with os.fdopen(reader, "rb") as pipe:
        words = pipe.read().decode(errors="replace")
    _, status = os.waitpid(pid, 0)
    return words or ("" if status == 0 else "a child process ended unexpectedly")


# --- checks --------------------------------------------------------------------------------------


def missing(directory: Path) -> str:
    """Why this user cannot have nodes and containers here, found by trying; "" if they work.

    `directory`: where the cluster's files will be. It need not exist.
    """
    words = _try_in(directory, _try_all, CLONE_NEWPID | CLONE_NEWNET | CLONE_NEWUTS)
    if words == FORBIDDEN:
        return NO_NAMESPACES if is_needed() else "namespaces cannot be made here"
    return words


def try_on_node(work: Callable[[], None]) -> str:
    """Run a function with the rights of a node, in an empty network. Returns its OSError, or ""."""
    return _in_child(work, CLONE_NEWNET)


def why_no_overlay(directory: Path) -> str:
    """Why root cannot mount the root file systems of containers in the directory; "" if it can.

    `missing` includes this check. It is kept for programs that ask it alone.
    """
    words = _try_in(directory, _try_overlay, 0)
    return "mount namespaces cannot be made here" if words == FORBIDDEN else words


def _try_in(directory: Path, attempt: Callable[[str], None], flags: int) -> str:
    directory = nearest_directory(directory).resolve()
    with _scratch(directory) as scratch:
        if scratch is None:
            return f"{directory} cannot be written to"
        return _in_child(lambda: attempt(scratch), flags)


@contextlib.contextmanager
def _scratch(directory: Path) -> Iterator[str | None]:
    try:
        path = tempfile.mkdtemp(prefix=".k8slite-", dir=directory)
    except OSError:
        yield None
        return
    try:
        yield path
    finally:
        with contextlib.suppress(OSError):
            as_root(lambda: shutil.rmtree(path))


def _try_overlay(scratch: str) -> None:
    os.chdir(scratch)  # its path may have characters that mount options cannot
    for name in ("lower", "upper", "work", "rootfs"):
        os.mkdir(name)
    options = "lowerdir=lower,upperdir=upper,workdir=work" + (
        "" if is_machines_root() else ",userxattr"
    )
    try:
        _mount("overlay", "rootfs", "overlay", 0, options)
    except OSError as error:
        directory = Path(scratch).parent
        where = f"{directory}, which is on {file_system_of(directory)}"
        raise OSError(f"{NO_OVERLAY} in {where} ({os.strerror(error.errno or 0)})") from None


def _try_all(scratch: str) -> None:
    """Try the kernel features that nodes and containers need. Raises OSError."""
    from k8slite.kubelet.runtime.local.oci.trial import try_container

    try:
        _mount("proc", "/proc", "proc")
    except OSError:  # as in most containers
        raise OSError(NO_PROC) from None
    _try_overlay(scratch)
    if not is_machines_root():
        _own_run()
    # A program that is not installed is a problem of its own.
    if shutil.which("iptables-restore"):
        _try_iptables()
    if binary := shutil.which("runc") or shutil.which("crun"):
        try_container(binary, Path(scratch))


def _try_iptables() -> None:
    done = subprocess.run(
        ["iptables-restore", "--noflush"],
        input=MASQUERADE,
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        raise OSError(f"iptables does not work for this user: {' '.join(done.stderr.split())}")
