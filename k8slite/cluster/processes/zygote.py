"""A process that imports all modules once. Components are forked from it.

So components start in milliseconds and share the memory of the modules. The zygote has a single
thread and no event loop, as forking is only safe then. The supervisor sends requests for processes
as packets on a socket, each with the descriptors for the new process:

    -> {"role": "apiserver", "name": "apiserver-1", ...}  [channel, listeners..., error pipe]
    <- {"started": "apiserver-1", "pid": 4711}
    <- {"ended": 4711, "code": -9}

Between requests, modules are imported by role, in the order in which they will be needed. So the
store elects a leader while the API server's modules are imported.

Components die with the zygote, and the zygote dies with the supervisor, so no cluster runs
unsupervised.

If nodes are in a user namespace, the zygote is its first process and also the first one of a PID
namespace. So everything on the nodes dies with it, too. The supervisor is outside. The kernel
translates pids for it (SCM_CREDENTIALS).
"""

from __future__ import annotations

import array
import contextlib
import ctypes
import gc
import json
import os
import select
import signal
import socket
import struct
import sys
from collections.abc import Callable
from typing import Any, Final

from raftkv.base.linux.syscalls import PR_SET_NAME, PR_SET_PDEATHSIG, libc

PACKET_BYTES: Final = 1 << 16
IN_USER_NAMESPACE: Final = "in-user-namespace"
ON_MACHINE: Final = "on-machine"
CREDENTIALS: Final = struct.Struct("iII")
"""pid, uid and gid, as in unix(7)."""
FIRST_PID: Final = 1
DESCRIPTORS_MAX: Final = 16
HOLE_BYTES: Final = (4096, 512, 128, 24)
HOLES_MAX: Final = 2000
"""The most holes to fill, since with another allocator preloaded the heap never grows."""

Load = Callable[[str], None]
"""Imports the modules of a role."""
Run = Callable[[dict[str, Any], list[int]], int]
"""The main function of a forked process, given a `protocol.Spawn` and its descriptors."""


class Zygote:
    """Owns the socket and the children."""

    def __init__(self, sock: socket.socket, roles: list[str], load: Load, run: Run) -> None:
        self._load, self._run = load, run
        self._socket = sock
        self._to_prepare = roles
        self._was_asked = False
        self._wake_read, self._wake_write = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        self._prepared: set[str] = set()

    def run(self) -> None:
        """Run until the supervisor has ended."""
        signal.signal(signal.SIGCHLD, lambda number, frame: None)
        signal.set_wakeup_fd(self._wake_write, warn_on_full_buffer=False)
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        poll.register(self._wake_read, select.POLLIN)
        while True:
            # The first process must not wait for modules that only later ones need.
            has_time = self._to_prepare and (self._was_asked or not self._prepared)
            ready = poll.poll(0 if has_time else None)
            if not ready:
                self._prepare(self._to_prepare.pop(0))
            for fd, _ in ready:
                if fd == self._wake_read:
                    os.read(self._wake_read, 4096)
                    self._reap()
                elif not self._serve_one():
                    return

    def _serve_one(self) -> bool:
        """Fork a process for the next request. Returns False if the supervisor has ended."""
        data, ancillary, _, _ = self._socket.recvmsg(
            PACKET_BYTES, socket.CMSG_SPACE(4 * DESCRIPTORS_MAX), socket.MSG_CMSG_CLOEXEC
        )
        fds = array.array("i")
        for level, kind, payload in ancillary:
            if (level, kind) == (socket.SOL_SOCKET, socket.SCM_RIGHTS):
                fds.frombytes(payload[: len(payload) - len(payload) % fds.itemsize])
        if not data:
            return False
        request: dict[str, Any] = json.loads(data)
        self._was_asked = True
        self._prepare(request["role"])
        pid = self._fork(request, list(fds))
        for fd in fds:
            os.close(fd)
        self._send({"started": request["name"], "pid": pid}, pid)
        return True

    def _prepare(self, role: str) -> None:
        """Import the modules of a role. Later roles share them."""
        if role in self._prepared:
            return
        modules = len(sys.modules)
        self._load(role)
        self._prepared.add(role)
        if len(sys.modules) > modules:  # a template may have imported and prepared them all
            prepare_sharing()

    def _fork(self, request: dict[str, Any], fds: list[int]) -> int:
        parent = os.getpid()
        pid = os.fork()
        if pid:
            return pid
        code = 1
        try:
            libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
            if os.getppid() != parent:
                os._exit(1)
            libc.prctl(PR_SET_NAME, request["name"].encode(), 0, 0, 0)
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            self._socket.close()
            os.close(self._wake_read)
            os.close(self._wake_write)
            code = self._run(request, fds)
        finally:
            with contextlib.suppress(OSError):  # the disk may be full
                sys.stdout.flush()
                sys.stderr.flush()
            os._exit(code)

    def _reap(self) -> None:
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            self._send({"ended": pid, "code": os.waitstatus_to_exitcode(status)})

    def _send(self, message: dict[str, Any], about: int = 0) -> None:
        """Send a message to the supervisor. The kernel translates the pid `about` for it."""
        ancillary = []
        if about and os.getpid() == FIRST_PID:
            credentials = CREDENTIALS.pack(about, os.getuid(), os.getgid())
            ancillary = [(socket.SOL_SOCKET, socket.SCM_CREDENTIALS, credentials)]
        self._socket.sendmsg([json.dumps(message).encode()], ancillary)


def prepare_sharing() -> None:
    """Keep the processes that are forked from this one from copying its memory."""
    gc.collect()
    gc.freeze()  # garbage collection writes to all objects, which would unshare their memory
    _fill_heap_holes()


def _fill_heap_holes() -> None:
    """Allocate the free gaps in glibc's heap until the heap has to grow.

    A child would put its blocks there, and each would make it copy a page that is otherwise shared.
    """
    if not hasattr(libc, "malloc_trim"):
        return
    libc.sbrk.restype = ctypes.c_void_p
    for size in HOLE_BYTES:
        libc.malloc_trim(0)
        end = libc.sbrk(0)
        for _ in range(HOLES_MAX):
            libc.malloc(size)
            if libc.sbrk(0) != end:
                break


def main(fd: int, where: str, roles: list[str], load: Load, run: Run) -> None:
    """Run the zygote on the socket `fd`. It expects requests for `roles`, in this order."""
    if where == IN_USER_NAMESPACE:
        from k8slite.cluster.host.user_namespace import become_pid_1
        from k8slite.kubelet.runtime.local.oci.delegated import settle

        settle()
        try:
            become_pid_1()
        except OSError as error:
            sys.exit(f"cannot create a user namespace: {error}")
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    libc.prctl(PR_SET_NAME, b"k8slite-zygote", 0, 0, 0)
    try:
        Zygote(socket.socket(fileno=fd), roles, load, run).run()
    except (BrokenPipeError, ConnectionResetError):
        return  # the supervisor has ended, so all components end
