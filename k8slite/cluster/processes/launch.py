"""Starts the two processes that are not forked from the zygote: the supervisor and the zygote.

Descriptors passed to a new process stay open here until it has them.
"""

from __future__ import annotations

import socket
import subprocess
from typing import TYPE_CHECKING

from k8slite.cluster.host.environment import UMASK, cluster_environment
from k8slite.cluster.layout import Layout
from k8slite.cluster.lock import Lock
from k8slite.cluster.processes.zygote import IN_USER_NAMESPACE, ON_MACHINE
from k8slite.cluster.spec import ClusterSpec, components
from raftkv.base.python import module_command

if TYPE_CHECKING:
    from k8slite.cluster.launcher.allocate import Held

__all__ = ["start_supervisor", "start_zygote"]


def start_supervisor(
    layout: Layout, lock: Lock, held: Held
) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Returns the process, and the socket on which it reports (see `reporter.py`). Raises OSError.

    The lock and the place are handed over and closed in this process.
    """
    ours, theirs = socket.socketpair()
    with theirs, open(layout.log("supervisor"), "ab") as output:
        fds = [theirs.fileno(), lock.fd, held.api.fileno(), held.block.fileno()]
        process = subprocess.Popen(
            module_command("k8slite.cluster.supervision.daemon", str(layout.root), *map(str, fds)),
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
    held.close()
    return process, ours


def start_zygote(
    layout: Layout, spec: ClusterSpec
) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Returns the process, and the socket for `link.Link`. Raises OSError."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if spec.user_namespace:
        from k8slite.kubelet.runtime.local.oci.delegated import settle

        settle()
        # The zygote gets its own PID namespace, and the kernel translates pids.
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
    where = IN_USER_NAMESPACE if spec.user_namespace else ON_MACHINE
    command = module_command("k8slite.cluster.processes.zygote", str(theirs.fileno()), where)
    with theirs, open(layout.log("zygote"), "ab") as output:
        process = subprocess.Popen(
            [*command, *_roles(spec)],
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
    if spec.store == "etcd":
        roles.insert(0, "etcd")
    if spec.bridged:
        roles.insert(roles.index("apiserver"), "network")
    return roles
