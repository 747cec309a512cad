"""Runs an application client in a pod's network, and cleans up all its child processes.

The keeper stays in the machine's namespaces and adopts the client's orphans. It kills them when the
client exits, or when nobody reads the standard error any more. So closing that pipe stops a client,
and so does the death of the runner, even by SIGKILL. Standard library only, as it starts often.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import re
import select
import signal
import struct
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NoReturn

from k8slite.kubelet.runtime.shim.kernel import Failure, check, mount
from raftkv.base.linux.syscalls import (
    CLONE_NEWCGROUP,
    CLONE_NEWIPC,
    CLONE_NEWNS,
    CLONE_NEWPID,
    MNT_DETACH,
    MS_BIND,
    MS_RDONLY,
    MS_REC,
    MS_REMOUNT,
    MS_SLAVE,
    PR_CAPBSET_DROP,
    PR_CAPBSET_READ,
    PR_SET_CHILD_SUBREAPER,
    PR_SET_NO_NEW_PRIVS,
    PR_SET_PDEATHSIG,
    libc,
)

VARIABLE: Final = "K8SLITE_CLIENT"
"""The variable with the JSON that says what to run. Other users could read a command line."""
CANNOT_RUN: Final = 126
CAPABILITY_VERSION: Final = 0x20080522
KEYCTL: Final = {"x86_64": 250, "aarch64": 219}
"""The number of the system call, for which libc has no function."""
KEYCTL_JOIN_SESSION_KEYRING: Final = 1
OOM_SCORE_ADJ: Final = "1000"
"""The OOM score of a pod without requests, so the kernel kills a client before other programs."""
KEPT_CAPABILITIES: Final = (0, 1, 3, 5, 6, 7)
"""The capabilities of a client in an image: CHOWN, DAC_OVERRIDE, FOWNER, KILL, SETGID, SETUID."""
DEVICES: Final = ("null", "zero", "full", "random", "urandom")
POD_FILES: Final = ("resolv.conf", "hosts")
SCRATCH: Final = Path("/sys")
"""Where an image is mounted: a directory that every machine has, and that hides no layer."""


def _enter_pod(pid: int) -> None:
    """Join the network of the pod's process, with a mount namespace of our own."""
    # A non-root user has the right to do so only in the cluster's user namespace.
    names = ("user", "net", "uts") if os.geteuid() else ("net", "uts")
    for descriptor in [os.open(f"/proc/{pid}/ns/{name}", os.O_RDONLY) for name in names]:
        check(libc.setns(descriptor, 0), "enter the pod's namespaces")
    check(libc.unshare(CLONE_NEWNS), "make a mount namespace")
    mount("none", "/", "", MS_REC | MS_SLAVE, "")


def _use_dns_of_pod(etc: Path) -> None:
    for name in POD_FILES:
        mount(str(etc / name), f"/etc/{name}", "", MS_BIND, "")
    # The machine's nscd, systemd-resolved and mDNS would answer in place of the cluster's server.
    if Path("/var/run/nscd").is_dir():
        mount("none", "/var/run/nscd", "tmpfs", MS_RDONLY, "")
    switch = Path("/etc/nsswitch.conf")
    rules = switch.read_bytes() if switch.exists() else b""
    if not re.search(rb"(?m)^hosts:\s*files\s+dns\s*$", rules) and rules:
        import tempfile

        with tempfile.NamedTemporaryFile(buffering=0) as file:
            file.write(re.sub(rb"(?m)^hosts:.*", b"hosts: files dns", rules))
            os.fchmod(file.fileno(), 0o644)
            mount(file.name, str(switch), "", MS_BIND, "")


def _enter_image(wanted: dict[str, Any], etc: Path) -> None:
    """Continue as PID 1 of a container that is confined at least as tightly as a pod's."""
    check(libc.unshare(CLONE_NEWPID | CLONE_NEWIPC), "make the namespaces")
    if child := os.fork():
        os._exit(_exit_code(os.waitpid(child, 0)[1]))
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    check(libc.unshare(CLONE_NEWNS | CLONE_NEWCGROUP), "make the namespaces")
    if keyctl := KEYCTL.get(os.uname().machine):
        libc.syscall(keyctl, KEYCTL_JOIN_SESSION_KEYRING, None)  # the user's own may hold secrets
    Path("/proc/self/oom_score_adj").write_text(OOM_SCORE_ADJ)
    os.umask(0o022)
    root = _mount_image(wanted["layers"], etc, wanted["options"])
    _mount_dev(root / "dev")
    _mount_proc(root, wanted["masked"])
    # Unlike chroot, this takes the machine's mounts out of the namespace.
    os.chdir(root)
    check(libc.pivot_root(b".", b"."), "change to the image's root")
    check(libc.umount2(b".", MNT_DETACH), "unmount the machine's root")
    os.chdir("/")
    _keep_capabilities(KEPT_CAPABILITIES)
    for name in ("/tmp", "/dev/shm"):
        with contextlib.suppress(FileExistsError):
            os.mkdir(name)
            os.chmod(name, 0o1777)
    os.makedirs(wanted["directory"], exist_ok=True)
    _become_user(*wanted["user"])
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)  # a change of user clears it


def _mount_image(layers: Sequence[str], etc: Path, options: str) -> Path:
    """Mount these layers, the uppermost first, below a writable one. Returns the root."""
    from k8slite.kubelet.runtime.shim.shim import mount_overlay

    mount("none", str(SCRATCH), "tmpfs", 0, "")
    upper, work, root = SCRATCH / "upper", SCRATCH / "work", SCRATCH / "root"
    for directory in (work, root, *(upper / name for name in ("etc", "dev", "proc"))):
        directory.mkdir(parents=True)
    for name in POD_FILES:
        (upper / "etc" / name).write_bytes((etc / name).read_bytes())
    places = {"upper": str(upper), "work": str(work), "target": str(root)}
    # An image may bring device nodes, and no cgroup keeps a client from opening them.
    mount_overlay({**places, "lower": layers, "options": options, "flags": os.ST_NODEV})
    return root


def _mount_dev(dev: Path) -> None:
    mount("none", str(dev), "tmpfs", os.ST_NOSUID | os.ST_NODEV, "mode=755,size=64m")
    for name in DEVICES:
        (dev / name).touch()
        mount(f"/dev/{name}", str(dev / name), "", MS_BIND, "")
        # These are the machine's own nodes. Read-only, they work, but chmod and chown fail.
        locked = os.statvfs(dev / name).f_flag & (os.ST_NOSUID | os.ST_NOEXEC)
        mount("none", str(dev / name), "", MS_BIND | MS_REMOUNT | MS_RDONLY | locked, "")
    for name, target in (("fd", ""), ("stdin", "0"), ("stdout", "1"), ("stderr", "2")):
        (dev / name).symlink_to(f"/proc/self/fd/{target}")


def _mount_proc(root: Path, masked: Sequence[str]) -> None:
    """Mount a read-only /proc, in which the `masked` paths are empty."""
    flags = MS_RDONLY | os.ST_NOSUID | os.ST_NODEV | os.ST_NOEXEC
    mount("proc", f"{root}/proc", "proc", flags, "")
    for path in (Path(f"{root}{each}") for each in masked if each.startswith("/proc/")):
        if path.is_dir():
            mount("none", str(path), "tmpfs", flags, "")
        elif path.exists():
            mount(f"{root}/dev/null", str(path), "", MS_BIND, "")


def _keep_capabilities(kept: Sequence[int]) -> None:
    """Drop all capabilities except `kept`, for this process and any programs it executes."""
    for capability in range(64):
        if capability not in kept and libc.prctl(PR_CAPBSET_READ, capability, 0, 0, 0) == 1:
            check(libc.prctl(PR_CAPBSET_DROP, capability, 0, 0, 0), "drop capabilities")
    _limit_capabilities(kept)


def _limit_capabilities(kept: Sequence[int]) -> None:
    """Set the capabilities of this process. None is inheritable."""
    mask = sum(1 << capability for capability in kept)
    # Effective, permitted and inheritable, each for the lower and then the upper 32 capabilities.
    sets = struct.pack("6I", mask, mask, 0, 0, 0, 0)
    check(libc.capset(struct.pack("Ii", CAPABILITY_VERSION, 0), sets), "drop capabilities")


def _become_user(uid: int, gid: int, groups: Sequence[int]) -> None:
    """Change to the image's user, without the groups of whoever runs the scenario."""
    try:
        with contextlib.suppress(PermissionError):  # forbidden where root is the only user
            os.setgroups(groups)
        for stream in range(3):  # so that the user can open /dev/stderr
            os.fchown(stream, uid, -1)
        os.setgid(gid)
        os.setuid(uid)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        # Root is the only user in this user namespace, so it gives up its privileges instead.
        check(libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "drop capabilities")
        _limit_capabilities(())


def _become_client(wanted: dict[str, Any]) -> NoReturn:
    program = wanted["command"][0]
    etc = Path(wanted["etc"])
    try:
        os.setsid()  # so that `kill 0` in a script spares the keeper
        if wanted["pid"]:
            _enter_pod(wanted["pid"])
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if wanted["layers"]:
            _enter_image(wanted, etc)
            os.environ.clear()
        elif wanted["pid"]:
            _use_dns_of_pod(etc)
        os.chdir(wanted["directory"])
        for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them
            signal.signal(number, signal.SIG_DFL)
        os.execvpe(program, wanted["command"], {**os.environ, **wanted["environment"]})
    except (Failure, OSError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        if wanted["pid"] and not os.path.exists(f"/proc/{wanted['pid']}/ns/net"):
            reason = "its pod is gone"
        print(f"cannot start {program}: {reason}", file=sys.stderr, flush=True)
    finally:
        os._exit(CANNOT_RUN)


def _exit_code(status: int) -> int:
    code = os.waitstatus_to_exitcode(status)
    return 128 - code if code < 0 else code


def _wait(client: int) -> int:
    """Wait for the client and return its exit code, or 0 if asked to stop it first."""
    wakeups, waker = os.pipe2(os.O_NONBLOCK)
    signal.set_wakeup_fd(waker)
    for number in (signal.SIGCHLD, signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda *_: None)
    poll = select.poll()
    poll.register(wakeups, select.POLLIN)
    poll.register(sys.stderr, 0)  # only for POLLERR, which says that the pipe has no reader
    while True:
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            if ended[0] == client:
                return _exit_code(ended[1])
        if poll.poll() != [(wakeups, select.POLLIN)]:
            return 0
        if set(os.read(wakeups, 4096)) != {signal.SIGCHLD}:
            return 0


def _kill_descendants() -> None:
    """Kill our children until there are none. The children of each become ours as it dies."""
    with contextlib.suppress(ChildProcessError):
        while True:
            while os.waitpid(-1, os.WNOHANG)[0]:
                continue
            for pid in filter(str.isdecimal, os.listdir("/proc")):
                with contextlib.suppress(OSError, IndexError):
                    fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
                    if int(fields[1]) == os.getpid():
                        os.kill(int(pid), signal.SIGKILL)
            os.wait()


def _main() -> int:
    wanted = json.loads(os.environ.pop(VARIABLE))
    libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    client = os.fork() or _become_client(wanted)
    os.closerange(0, 2)
    try:
        return _wait(client)
    finally:
        _kill_descendants()


if __name__ == "__main__":
    os._exit(_main())
