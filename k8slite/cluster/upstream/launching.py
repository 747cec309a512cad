"""Turns a component's process into its upstream program, with a monitor beside it.

The program keeps the PID that the supervisor knows, so signals, exit codes and memory figures are
its own. The monitor is a child, which inherits the channel to the supervisor and reads the
program's output. Neither outlives the other.
"""

from __future__ import annotations

import logging
import os
import signal
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final, NoReturn

import attrs

from k8slite.cluster.upstream import output
from raftkv.base.linux.netns import enter
from raftkv.base.linux.syscalls import CLONE_NEWUTS, libc
from raftkv.base.reports import report

FOREIGN_SETTINGS: Final = (
    "ETCD_",
    "ETCDCTL_",
    "ETCDUTL_",
    "KUBERNETES_",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
)
"""Prefixes of variables in the user's environment that would reconfigure the programs."""


@attrs.define
class Program:
    """A running program, as its monitor knows it. The thread that reads its output updates it."""

    netns: str
    raft_role: tuple[str, int] = ("follower", 0)
    holds_lease: bool = False
    learner: int = 0
    """The number of the member that was added last."""
    also_hear: Callable[[str], None] | None = None

    def hear(self, line: str) -> None:
        if self.also_hear is not None:
            self.also_hear(line)
        self.holds_lease |= output.acquires_lease(line)
        if (role := output.raft_role_in(line)) and role != self.raft_role:
            self.raft_role = role
            report("role", role=role[0], term=role[1], leader=0, reason="")
        if found := output.membership_change_in(line):
            change, number = found
            self.learner = number if change == "add" else self.learner
            if self.raft_role[0] == "leader":  # etcd tells of a change only once it is committed
                report("membershipProposed", change=change, id=number or self.learner)


@contextmanager
def become(
    command: Sequence[str],
    netns: str,
    hostname: str,
    prepare: Callable[[Sequence[str]], Sequence[str]] = list,
    hear: Callable[[str], None] | None = None,
) -> Iterator[Program]:
    """Replace this single-threaded process by the program, and run the block in its monitor.

    `prepare` runs in the program's network, and returns the final command. `hear` gets its output.
    """
    pid = os.getpid()
    ours, theirs = socket.socketpair()
    if os.fork():
        ours.close()
        theirs.recv(1)  # the monitor is reading, so even an immediate error reaches the log
        enter(netns)
        _execute(prepare(command), hostname, theirs.fileno())
    theirs.close()
    program = Program(netns, also_hear=hear)
    log = logging.getLogger(os.path.basename(command[0]))
    threading.Thread(target=_copy_output, args=(ours, log, program.hear), daemon=True).start()
    try:
        yield program
    finally:
        # The cluster is stopping. kube-apiserver would wait for etcd, and etcd for its peers.
        if os.getppid() == pid:
            os.kill(pid, signal.SIGKILL)


def _execute(command: Sequence[str], hostname: str, output_fd: int) -> NoReturn:
    # The programs derive the identities in their Leases from the host name.
    if libc.unshare(CLONE_NEWUTS):
        raise OSError(f"cannot give {hostname} its own host name")
    socket.sethostname(hostname)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    for fd in (1, 2):
        os.dup2(output_fd, fd)
    os.execve(command[0], list(command), clean_environment())


def clean_environment() -> dict[str, str]:
    return {k: v for k, v in os.environ.items() if not k.upper().startswith(FOREIGN_SETTINGS)}


def _copy_output(sock: socket.socket, log: logging.Logger, hear: Callable[[str], None]) -> None:
    """Copy the program's output to the component's log, and end the monitor with the program."""
    with suppress(OSError), sock.makefile(errors="replace") as lines:
        sock.send(b"1")
        for line in lines:
            hear(line)
            log.log(output.level_of(line), "%s", line.rstrip())
    os._exit(0)
