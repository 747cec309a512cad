"""The process that holds a pod's namespaces, and the first process of a shared PID namespace.

Forked by the launcher in `shim.py`. Standard library only.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import os
import signal
import socket
import struct
from typing import Any, NoReturn

from k8slite.kubelet.runtime.shim.kernel import Failure, check, mount, start_time, write_json
from k8slite.kubelet.runtime.shim.users import as_root_there, enter_user_namespace
from raftkv.base.linux.syscalls import (
    CLONE_NEWIPC,
    CLONE_NEWNET,
    CLONE_NEWNS,
    CLONE_NEWPID,
    CLONE_NEWUTS,
    MNT_DETACH,
    MS_PRIVATE,
    MS_RDONLY,
    MS_REC,
    PR_SET_NAME,
    PR_SET_PDEATHSIG,
    libc,
)

SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 0x1
NOBODY = 65535
CAPABILITIES_V3 = 0x20080522


def hold_namespaces(spec: dict[str, Any], reply: Any) -> None:
    """Create and hold a pod's network, IPC and UTS namespaces."""
    try:
        if spec.get("first_user"):
            enter_user_namespace(spec["first_user"], spec["users"])
        flags = CLONE_NEWUTS
        flags |= 0 if spec["host_ipc"] else CLONE_NEWIPC
        flags |= 0 if spec["host_network"] else CLONE_NEWNET
        check(libc.unshare(flags), "unshare the pod's namespaces")
        socket.sethostname(spec["hostname"])
        if not spec["host_network"]:
            bring_loopback_up()
        if spec.get("first_user"):
            as_root_there(lambda: set_sysctls(spec), "set the pod's sysctls")
        else:
            set_sysctls(spec)
        pid = os.getpid()
        if spec.get("share_processes"):
            check(libc.unshare(CLONE_NEWPID), "unshare the pod's processes")
            pid = start_first(spec["dir"])
    except (Failure, OSError) as failure:
        reply({"error": str(failure)})
        return
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    write_json(f"{spec['dir']}/state.json", {"pid": pid, "start": start_time(pid)})
    reply({"pid": pid})
    if pid != os.getpid():
        os.waitpid(pid, 0)
    while pid == os.getpid():
        signal.pause()


def set_sysctls(spec: dict[str, Any]) -> None:
    for name, value in spec["sysctls"]:
        try:
            set_sysctl(name, value)
        except OSError as error:
            raise Failure(f"set the sysctl {name} to {value!r}: {error.strerror}") from error
    for name, value in spec.get("wishes", ()):
        with contextlib.suppress(OSError):  # unsupported by some kernels and in user namespaces
            set_sysctl(name, value)


def set_sysctl(name: str, value: str) -> None:
    with open("/proc/sys/" + name.replace(".", "/"), "w") as file:
        file.write(value)


def start_first(directory: str) -> int:
    """Start the first process of a new PID namespace, and return when it is set up.

    Raises Failure.
    """
    reader, writer = os.pipe2(os.O_CLOEXEC)
    pid = os.fork()
    if pid == 0:
        try:
            drop_privileges(directory, writer)
        except (Failure, OSError) as error:
            os.write(writer, str(error).encode())
            os._exit(1)
        os.close(writer)
        reap_forever()
    os.close(writer)
    with os.fdopen(reader, "rb") as pipe:
        problem = pipe.read()
    if problem:
        os.waitpid(pid, 0)
        raise Failure(problem.decode())
    return pid


def drop_privileges(directory: str, kept: int) -> None:
    """Drop all privileges of this process. Containers see it, and with ptrace could use everything
    it has. So it gets an empty root and no capabilities, and keeps only the file descriptor `kept`.
    It is killed when its parent exits, which is identifiable as ours.
    """
    null = os.open("/dev/null", os.O_RDWR)
    for fd in (0, 1, 2):
        os.dup2(null, fd)
    os.closerange(3, kept)
    os.closerange(kept + 1, os.sysconf("SC_OPEN_MAX"))
    rename_process("/pause")
    check(libc.unshare(CLONE_NEWNS), "unshare the mount namespace")
    mount("none", "/", "", MS_REC | MS_PRIVATE, "")
    mount("none", directory, "tmpfs", MS_RDONLY, "")
    os.chdir(directory)
    check(libc.pivot_root(b".", b"."), "leave the machine's root")
    check(libc.umount2(b".", MNT_DETACH), "leave the machine's root")
    os.chdir("/")
    with contextlib.suppress(OSError):  # some user namespaces contain only root
        os.setgroups([])
        os.setresgid(NOBODY, NOBODY, NOBODY)
        os.setresuid(NOBODY, NOBODY, NOBODY)
    check(libc.capset(struct.pack("Ii", CAPABILITIES_V3, 0), bytes(24)), "give up capabilities")
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)  # reset when the user changes


def rename_process(name: str) -> None:
    """Change the process's name in `ps`, by overwriting its arguments."""
    with open("/proc/self/stat", "rb") as file:
        fields = file.read().rpartition(b")")[2].split()
    start = int(fields[45])
    end = int(fields[46])
    ctypes.memset(start, 0, end - start)
    ctypes.memmove(start, name.encode(), min(len(name), end - start - 1))
    libc.prctl(PR_SET_NAME, name.rpartition("/")[2].encode(), 0, 0, 0)


def reap_forever() -> NoReturn:
    """Act as init of the pod's PID namespace: reap orphaned processes."""
    signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGCHLD,))
    while True:
        signal.sigwait((signal.SIGCHLD,))
        with contextlib.suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass


def bring_loopback_up() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        set_loopback_up(sock)


def set_loopback_up(sock: socket.socket) -> None:
    """Bring up the loopback interface in the socket's network namespace."""
    request = struct.pack("16sh", b"lo", 0)
    answer = fcntl.ioctl(sock, SIOCGIFFLAGS, request)
    flags = struct.unpack("16sh", answer)[1]
    fcntl.ioctl(sock, SIOCSIFFLAGS, struct.pack("16sh", b"lo", flags | IFF_UP))
