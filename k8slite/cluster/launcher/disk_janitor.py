"""Releases the disks of a cluster's volumes if its supervisor is killed.

Otherwise their mounts and loop devices would stay until the next `k8slite start` or `down`. The
process is marked as one of the cluster, so whoever else cleans up ends it first.
"""

from __future__ import annotations

import contextlib
import select
import sys
from pathlib import Path

from k8slite.cloud.disks import home_of
from k8slite.cluster.launcher import cleanup
from k8slite.cluster.state import lock
from k8slite.cluster.state.layout import Layout
from raftkv.base.linux.syscalls import pidfd_open


def main(name: str, root: str) -> None:
    layout = Layout(Path(root))
    with contextlib.suppress(ProcessLookupError):
        select.select([pidfd_open(lock.holder(layout.lock))], [], [])
    if home_of(layout.volumes).exists():
        cleanup.clean(name, layout)


if __name__ == "__main__":
    main(*sys.argv[1:])
