"""A process that imports a cluster's code once, for a command that starts many clusters.

Within `open_template`, each supervisor is forked from the template, and forks its zygote. So a
start imports nothing, and all clusters share the memory of the modules. The template is a new
program, so clusters inherit none of the command's threads, descriptors or caches.

The command's forked workers share one socket to the template. A start takes two steps:

    to the template     the cluster's directory        [a private channel]
    from the fork       its pid, once `cleanup.strays` can find it
    to the fork         the environment, then EOF      [the log, and the supervisor's descriptors]

So a caller that is interrupted while the template is busy has not given away the cluster's lock.

The template only saves work. If it has ended, or the installed code has changed since it was
imported, no pid arrives and the caller runs the supervisor as a new program.
"""

from __future__ import annotations

import array
import contextlib
import json
import os
import select
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import attrs

from k8slite import pinned_code
from k8slite.cluster.host.environment import UMASK, cluster_environment
from k8slite.cluster.processes import forking, proc_self
from k8slite.cluster.state.layout import MARK, Layout
from raftkv.base.linux.syscalls import PR_SET_NAME, libc, pidfd_open
from raftkv.base.python import module_command

PATH_BYTES_MAX: Final = 4096
DESCRIPTORS_MAX: Final = 8

Supervise = Callable[[list[str]], int]
"""The main function of a supervisor, given its arguments."""

_templates: list[socket.socket] = []
"""The socket to the open template, if there is one."""


@contextlib.contextmanager
def open_template() -> Iterator[None]:
    """Start clusters from one template during the block, also in processes forked within it.

    Nested blocks share the template, which imports the code when the first cluster starts.
    """
    with contextlib.ExitStack() as stack:
        if not _templates:
            with contextlib.suppress(OSError):  # the first start then says what is wrong
                _templates.append(stack.enter_context(_running_template()))
                stack.callback(_templates.clear)
        yield


@contextlib.contextmanager
def without_template() -> Iterator[None]:
    """Start clusters as new programs during the block, because they will outlive the command.

    Without root, forked clusters run in the template's systemd scope, which a logout can end.
    """
    hidden = _templates.copy()
    _templates.clear()
    try:
        yield
    finally:
        _templates.extend(hidden)


@contextlib.contextmanager
def _running_template() -> Iterator[socket.socket]:
    from k8slite.cluster.host import systemd, user_namespace

    pinned_code.require_unchanged()
    # A forked zygote cannot enter a scope of its own, as only a new program can be run in one.
    scope = systemd.scope_command() if user_namespace.is_needed() else ()
    # The command line and the mark leave room for what each fork writes over them.
    command = module_command("k8slite.programs.template", " " * 64)
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with ours:
        with theirs:
            process = subprocess.Popen(
                [*scope, *command],
                stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
                cwd="/",
                umask=UMASK,
                env=cluster_environment(Layout(Path("-" * PATH_BYTES_MAX))),
            )
        try:
            yield ours
        finally:
            process.kill()
            process.wait()


@attrs.frozen
class ForkedSupervisor:
    """A supervisor that is a child of the template, so that only a pidfd tells when it ends."""

    pid: int
    _pidfd: int

    def wait(self) -> None:
        poll = select.poll()
        poll.register(self._pidfd, select.POLLIN)
        poll.poll()

    def __del__(self) -> None:
        os.close(self._pidfd)


def fork_supervisor(layout: Layout, output: int, fds: Sequence[int]) -> ForkedSupervisor | None:
    """Fork a supervisor with these descriptors as arguments. None if no template can do that."""
    if not _templates:
        return None
    ours, theirs = socket.socketpair()
    with ours, theirs, contextlib.suppress(OSError):
        _send(_templates[0], os.fsencode(layout.root), [theirs.fileno()])
        theirs.close()
        if answer := ours.recv(PATH_BYTES_MAX):
            supervisor = ForkedSupervisor(int(answer), pidfd_open(int(answer)))
            _send(ours, b"\n", [output, *fds])
            ours.sendall(json.dumps(cluster_environment(layout)).encode(), socket.MSG_NOSIGNAL)
            return supervisor
    return None


def _send(sock: socket.socket, data: bytes, fds: Sequence[int]) -> None:
    """Like `socket.send_fds`, which ignores its flags, but without SIGPIPE."""
    rights = socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", fds)
    sock.sendmsg([data], [rights], socket.MSG_NOSIGNAL)


def serve(load: Callable[[], None], supervise: Supervise) -> None:
    """Run the template, until every copy of the socket on its standard input is closed."""
    libc.prctl(PR_SET_NAME, b"k8slite", 0, 0, 0)
    proc_self.set_title("template", f"for process {os.getppid()}")
    sock = socket.socket(fileno=os.dup(0))
    with open(os.devnull) as null:
        os.dup2(null.fileno(), 0)
    if not sock.recv(1, socket.MSG_PEEK):  # some pools never start a cluster
        return
    pinned_code.pin(pinned_code.scan(), "run this command again")
    load()
    signal.signal(signal.SIGCHLD, _reap)
    while True:
        root, fds, _, _ = socket.recv_fds(sock, PATH_BYTES_MAX, 1)
        if not root or pinned_code.first_change(pinned_code.pinned()):
            return
        with socket.socket(fileno=fds[0]) as channel:
            forking.fork(partial(_become_supervisor, os.fsdecode(root), channel, supervise), fds)


def _reap(number: int, frame: object) -> None:
    """Collect ended supervisors. Ignoring SIGCHLD would hide their CPU time from `time`."""
    with contextlib.suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            continue


def _become_supervisor(root: str, channel: socket.socket, supervise: Supervise) -> int:
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    os.setsid()
    proc_self.set_variable(MARK, root)
    with channel, channel.makefile("rb") as rest:
        channel.sendall(str(os.getpid()).encode())
        _, fds, _, _ = socket.recv_fds(channel, 1, DESCRIPTORS_MAX)
        environment = json.load(rest)  # fails if the caller has given up
    os.environ.clear()
    os.environ.update(environment)
    output, *passed = fds
    forking.redirect_output(output)
    for fd in passed:
        os.set_inheritable(fd, False)
    return supervise([root, *map(str, passed)])
