"""Moves a command into a network namespace of a running cluster, with or without root."""

from __future__ import annotations

import os

from k8slite.network.namespaces import path_of
from raftkv.base.linux.syscalls import CLONE_NEWNS, MS_REC, MS_SLAVE, checked, libc


def join_network(zygote: int, namespace: str) -> None:
    """Enter a named namespace for good. This process must have a single thread. Raises OSError.

    The names of a rootless cluster's namespaces exist only among the mounts of its zygote, so they
    are opened through that process. The caller becomes root in the zygote's user namespace.
    """
    root, users = f"/proc/{zygote}/root", f"/proc/{zygote}/ns/user"
    with open(root + path_of(namespace), "rb") as network:
        if not os.path.samefile(users, "/proc/self/ns/user"):
            with open(users, "rb") as file:
                checked(libc.setns(file.fileno(), 0))
            os.environ["XTABLES_LOCKFILE"] = f"{root}/run/xtables.lock"
        checked(libc.setns(network.fileno(), 0))
    # /sys lists the interfaces of the network in which it was mounted. Containers may forbid this.
    if not libc.unshare(CLONE_NEWNS) and not libc.mount(None, b"/", None, MS_REC | MS_SLAVE, None):
        libc.mount(b"sysfs", b"/sys", b"sysfs", 0, None)
