"""Starts the two processes that are not forked from the zygote: the supervisor and the zygote.

Each is a new program, unless a template has imported their code (`template.py`).
Descriptors passed to a new process stay open here until it has them.
"""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Callable
from typing import TypeAlias

import attrs

from k8slite.cluster.host.environment import UMASK, cluster_environment
from k8slite.cluster.processes.forking import Process, fork, redirect_output
from k8slite.cluster.processes.template import ForkedSupervisor, fork_supervisor
from k8slite.cluster.processes.zygote import IN_USER_NAMESPACE, ON_MACHINE
from k8slite.cluster.settings.spec import ClusterSpec, components
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.state.lock import Lock
from k8slite.pinned_code import require_unchanged
from raftkv.base.python import module_command

SupervisorProcess: TypeAlias = "subprocess.Popen[bytes] | ForkedSupervisor"
ZygoteMain = Callable[[list[str]], None]
"""The main function of the zygote, given its arguments."""


@attrs.frozen
class Progress:
    """A message of a starting supervisor to the command that waits for it.

    It has the `step` that began after `seconds`, or the seconds after which the cluster was `ready`
    with `notices` for the user, or the `error` that ended the start.
    """

    step: str = ""
    seconds: float = 0.0
    ready: float | None = None
    notices: tuple[str, ...] = ()
    error: str | None = None


def start_supervisor(
    layout: Layout, lock: Lock, api: socket.socket, block: socket.socket
) -> tuple[SupervisorProcess, socket.socket]:
    """Start the supervisor. Returns it, and the socket on which it reports. Raises OSError.

    It gets the lock, which is closed here, and the sockets that reserve the cluster's ports.
    """
    require_unchanged()
    ours, theirs = socket.socketpair()
    with theirs, open(layout.log("supervisor"), "ab") as output:
        fds = [theirs.fileno(), lock.fd, api.fileno(), block.fileno()]
        process = fork_supervisor(layout, output.fileno(), fds) or subprocess.Popen(
            module_command("k8slite.programs.supervisor", str(layout.root), *map(str, fds)),
            pass_fds=fds,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
            cwd="/",
            umask=UMASK,
            env=cluster_environment(layout),
        )
    lock.name_holder(process.pid)
    lock.close()
    return process, ours


def start_zygote(
    layout: Layout, spec: ClusterSpec, main: ZygoteMain | None = None
) -> tuple[Process, socket.socket]:
    """Start the zygote. Returns it, and the socket for `link.Link`. Raises OSError.

    With `main` it is forked if possible, so the caller must have one thread and no event loop.
    """
    require_unchanged()
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    scope: tuple[str, ...] = ()
    if spec.user_namespace:
        from k8slite.cluster.host import systemd

        scope = systemd.scope_command()
        # The zygote gets its own PID namespace, and the kernel translates pids.
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
    where = IN_USER_NAMESPACE if spec.user_namespace else ON_MACHINE
    arguments = [str(theirs.fileno()), where, *_roles(spec)]
    process: Process
    with theirs, open(layout.log("zygote"), "ab") as output:
        if main and not scope:

            def run() -> None:
                redirect_output(output.fileno())
                main(arguments)

            process = fork(run, [theirs.fileno(), output.fileno()])
        else:
            process = subprocess.Popen(
                [*scope, *module_command("k8slite.programs.zygote", *arguments)],
                pass_fds=[theirs.fileno()],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=cluster_environment(layout),
            )
    ours.setblocking(False)
    return process, ours


def _roles(spec: ClusterSpec) -> list[str]:
    """The roles that the zygote will be asked for, in order."""
    roles = list(dict.fromkeys(component.role for component in components(spec)))
    if spec.backend.has_etcd_options:
        roles.insert(0, "etcd")
    if spec.bridged:
        roles.insert(roles.index("apiserver"), "network")
    return roles
