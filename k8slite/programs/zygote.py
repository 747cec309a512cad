"""The zygote of a cluster, whose components can get faults. Its arguments are FD WHERE ROLE...

It may first have to enter a user namespace, so it imports nothing large before it is asked to.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any

from k8slite.cluster.control_socket import running_code
from k8slite.cluster.processes.proc_self import set_title
from k8slite.cluster.processes.zygote import main
from k8slite.cluster.state.layout import MARK, Layout


def _load(role: str) -> None:
    """Import what a role needs before it is forked, so that its processes share the memory."""
    from k8slite.cluster.forked import child, components  # noqa: F401
    from k8slite.lab.injection.processes import hooks, jobs  # noqa: F401

    components.load(role)
    if role == "apiserver":
        from k8slite.lab.injection.api import hook  # noqa: F401


def _run(message: dict[str, Any], descriptors: list[int]) -> int:
    from k8slite.cluster.forked import child
    from k8slite.lab.injection.processes import hooks, jobs

    return child.run(message, descriptors, hooks.with_faults, jobs.JOBS)


def run(arguments: list[str]) -> None:
    set_title("zygote", Layout(Path(os.environ[MARK])).owner() or "")
    fd, where, *roles = arguments
    main(int(fd), where, roles, _load, _run)


if __name__ == "__main__":
    running_code.pin(Layout(Path(os.environ[MARK])))
    # No `collect_less_often`: garbage that is freed late leaves holes among the modules' objects,
    # and each component would copy the pages in which it fills them.
    run(sys.argv[1:])
