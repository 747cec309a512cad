"""User namespaces, in which the processes of a non-root user's cluster have root's capabilities.

Inside, processes see the machine's files and network as before, and can mount file systems and
create and configure network namespaces. The user is root there. With newuidmap (Debian package
uidmap) and ranges in /etc/subuid and /etc/subgid, the ids 1 to 65536 exist too. Otherwise root is
the only user.

Imports no library, because the zygote runs this before other imports.
"""

from __future__ import annotations

import contextlib
import enum
import os
import pwd
import shutil
import signal
import stat
import subprocess
import tempfile
import warnings
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NoReturn

from k8slite.cluster.host.file_systems import file_system_of, nearest_directory
from raftkv.base.linux.syscalls import (
    CLONE_NEWIPC,
    CLONE_NEWNET,
    CLONE_NEWNS,
    CLONE_NEWPID,
    CLONE_NEWUSER,
    CLONE_NEWUTS,
    MS_BIND,
    MS_REC,
    MS_SLAVE,
    PR_SET_PDEATHSIG,
    checked,
    libc,
)
from raftkv.base.text_files import read_host_file

IDS_MAX: Final = 65536
DESCRIPTORS_MAX: Final = 1024
"""More descriptors than a process has at its start."""
RUN: Final = Path("/run")
PRIVATE_RUN_FILES: Final = ("netns", "xtables.lock")
"""The files made anew in the namespace's /run, as its root cannot write to the machine's."""
NODE_TREES: Final = "k8slite-node-"
"""The roots of isolated nodes in /run begin with this. Those of other clusters are not bound."""
NO_NAMESPACES: Final = "this machine does not allow non-root users to create user namespaces"
NO_PROC: Final = "/proc cannot be mounted for containers, because parts of it are hidden here"
NO_OVERLAY: Final = "overlayfs does not work"
MASQUERADE: Final = "*nat\n-A POSTROUTING -j MASQUERADE\nCOMMIT\n"


class KernelFeature(enum.IntEnum):
    """The kernel feature that a probe found unusable."""

    OTHER = 0
    NAMESPACES = 1
    PROCFS = 2
    OVERLAYFS = 3


class ProbeFailed(OSError):
    """Work in new namespaces failed. Callers decide on `feature`, and only display `message`."""

    def __init__(self, message: str, feature: KernelFeature = KernelFeature.OTHER) -> None:
        super().__init__(message)
        self.message, self.feature = message, feature


def _mount(source: str, target: str, kind: str, flags: int = 0, options: str = "") -> None:
    words = (os.fsencode(source), os.fsencode(target), kind.encode())
    result = libc.mount(*words, flags, os.fsencode(options))
    checked(result, f"mount {kind} on {target}")


def is_needed() -> bool:
    """Whether this process lacks root's rights over the cluster's resources."""
    return os.geteuid() != 0


def is_machines_root() -> bool:
    """Return whether this process is the host's root, and not just root in a user namespace."""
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
        program = shutil.which(command)
        ids = subordinate_ids(file, uid)
        if program is None or ids is None:
            return None
        found.append([program, "0", str(own), "1", "1", *map(str, ids)])
    return found


def has_other_ids() -> bool:
    """Whether the calling user can map more ids than their own."""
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
        checked(libc.unshare(CLONE_NEWUSER | flags), "create a user namespace")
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
    checked(libc.unshare(CLONE_NEWNS | CLONE_NEWIPC | flags), "create namespaces")
    _mount("none", "/", "", MS_REC | MS_SLAVE)


def become_pid_1() -> None:
    """Enter new namespaces and continue as PID 1, whose exit kills all its descendants.

    The calling process stays outside, waits, and exits with the same code. If it is killed, so is
    the new process. Raises OSError.
    """
    enter(CLONE_NEWPID)
    pid = os.fork()
    if pid:
        os.closerange(3, DESCRIPTORS_MAX)
        _, status = os.waitpid(pid, 0)
        os._exit(os.waitstatus_to_exitcode(status) & 0xFF)
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    _mount("proc", "/proc", "proc", 0, "")
    _own_run()


def _own_run() -> None:
    """Mount a writable /run with the contents of the machine's."""
    old = os.open(RUN, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        _mount("tmpfs", str(RUN), "tmpfs", 0, "mode=755")
        within = f"/proc/self/fd/{old}"
        for name in os.listdir(within):
            if name not in PRIVATE_RUN_FILES and not name.startswith(NODE_TREES):
                with contextlib.suppress(OSError):  # inaccessible files are not needed
                    _bind_entry(f"{within}/{name}", RUN / name)
    finally:
        os.close(old)


def _bind_entry(source: str, target: Path) -> None:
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
    """Run a function with root's privileges over the user's clusters.

    This includes files with other owners. The function is called directly for root, or if user
    namespaces are unavailable.

    Raises OSError with the message of the original error.
    """
    if not is_needed():
        work()
        return
    failure = _in_child(work)
    if failure and failure.feature is KernelFeature.NAMESPACES:
        work()
    elif failure:
        raise failure


def _in_child(work: Callable[[], None], flags: int = 0) -> ProbeFailed | None:
    """Run a function in a child process, as root of new namespaces. Return its failure, if any."""
    reader, writer = os.pipe2(os.O_CLOEXEC)
    # A test runner may have threads and treat warnings as errors. The child needs no thread.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        parent = os.getpid()
        pid = os.fork()
    if pid == 0:
        try:
            try:
                _isolate_child(parent, flags)
                work()
            except OSError as error:
                feature = error.feature if isinstance(error, ProbeFailed) else KernelFeature.OTHER
                os.write(writer, bytes([feature]) + str(error).encode(errors="replace")[:4000])
            os._exit(0)
        finally:
            os._exit(1)
    os.close(writer)
    with os.fdopen(reader, "rb") as pipe:
        report = pipe.read()
    _, status = os.waitpid(pid, 0)
    if report:
        message = report[1:].decode(errors="replace") or "unknown error"
        return ProbeFailed(message, KernelFeature(report[0]))
    return ProbeFailed("a child process ended unexpectedly") if status else None


def _isolate_child(parent: int, flags: int) -> None:
    """Move a forked child into new namespaces. Raises OSError."""
    rootless = is_needed()
    try:
        enter(flags) if rootless else _own_namespaces(flags)
    except OSError:
        message = NO_NAMESPACES if rootless else "namespaces cannot be created"
        raise ProbeFailed(message, KernelFeature.NAMESPACES) from None
    # If the command is killed, its work must stop too: it may be run again at once.
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != parent:
        os._exit(1)
    if flags & CLONE_NEWPID and (init := os.fork()):
        os._exit(os.waitstatus_to_exitcode(os.waitpid(init, 0)[1]) & 0xFF)


# --- checks --------------------------------------------------------------------------------------


def probe_containers(directory: Path) -> ProbeFailed | None:
    """Try the kernel features that nodes and containers need, and return the first failure.

    `directory` is where the cluster's files will be. It need not exist.
    """
    return _try_in(directory, _try_all, CLONE_NEWPID | CLONE_NEWNET | CLONE_NEWUTS)


def missing(directory: Path) -> str:
    """Return the failure of `probe_containers` as a message, or "" if containers work."""
    return str(probe_containers(directory) or "")


def try_on_node(work: Callable[[], None]) -> ProbeFailed | None:
    """Run a function with a node's privileges in a new network namespace. Return any failure."""
    return _in_child(work, CLONE_NEWNET)


def try_in_cluster(directory: Path, work: Callable[[str], None]) -> ProbeFailed | None:
    """Run a function in namespaces like a cluster's, with a new directory inside `directory`."""

    def attempt(scratch: str) -> None:
        _mount("proc", "/proc", "proc")
        if not is_machines_root():
            _own_run()
        work(scratch)

    return _try_in(directory, attempt, CLONE_NEWPID | CLONE_NEWNET)


def why_no_overlay(directory: Path) -> str:
    """Explain why overlayfs cannot be mounted in the directory, or return "" if it can.

    `probe_containers` includes this check.
    """
    return str(_try_in(directory, _try_overlay, 0) or "")


def _try_in(directory: Path, attempt: Callable[[str], None], flags: int) -> ProbeFailed | None:
    directory = nearest_directory(directory).resolve()
    with _scratch(directory) as scratch:
        if scratch is None:
            return ProbeFailed(f"{directory} cannot be written to")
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
        message = f"{NO_OVERLAY} in {where} ({os.strerror(error.errno or 0)})"
        raise ProbeFailed(message, KernelFeature.OVERLAYFS) from None


def _try_all(scratch: str) -> None:
    """Try the kernel features that nodes and containers need. Raises OSError."""
    from k8slite.kubelet.runtime.local.oci.trial import try_container

    try:
        _mount("proc", "/proc", "proc")
    except OSError:  # as in most containers
        raise ProbeFailed(NO_PROC, KernelFeature.PROCFS) from None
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
