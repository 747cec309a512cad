"""User namespaces for pods with `hostUsers: false`: the choice of host IDs, and the changes to the
containers' OCI bundles.

Each pod of a node has a block of 65,536 IDs in the range reserved for containers
(systemd.io/UIDS-GIDS), so that pods share no users with each other or the host. `shim/users.py`
creates the user namespace and the mounts.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any, Final

from k8slite.kubelet.runtime.interface import RuntimeFailure
from k8slite.kubelet.runtime.local.records import read_json, write_json

IDS: Final = 65536
BLOCKS: Final = range(8, 0x7000)
PLACES: Final = ("/mnt", "/media", "/srv", "/opt", "/home")
"""Directories that exist on most hosts. The container's shim mounts its root and its other sources
over two of them, in its own mount namespace, as the pod's users have no access to the cluster's
directory. Commands run in the container check whether its root's directory exists there.
"""


def choose_block(pod_uid: str, taken: Collection[int]) -> int:
    """Return the first ID of a free block.

    The start depends on the pod, so that several nodes on one host rarely choose the same. Pure.
    """
    start = int.from_bytes(pod_uid.encode()[-8:], "big")
    for step in range(len(BLOCKS)):
        first = BLOCKS[(start + step) % len(BLOCKS)] * IDS
        if first not in taken:
            return first
    raise RuntimeFailure("no user ids are left for another pod")


def take_block(sandbox: Path, pod_uid: str) -> int:
    """Choose a block for a sandbox and record it. Calls must not run concurrently."""
    others = (read_json(path) for path in sandbox.parent.glob("*/users.json"))
    first = choose_block(pod_uid, {each["first"] for each in others if each})
    write_json(sandbox / "users.json", {"first": first})
    return first


def first_user(sandbox: Path) -> int:
    """Return the host ID of the pod's root user, or 0 without a user namespace."""
    found = read_json(sandbox / "users.json")
    return found["first"] if found else 0


def with_users(
    bundle: dict[str, Any], first: int, pid: int, layers: Sequence[str], cluster: Path
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the bundle of a container in the user namespace of process `pid`, and the mounts that
    its shim must create with mapped IDs (see `show_mapped`).
    """
    free = [each for each in PLACES if os.path.isdir(each) and not cluster.is_relative_to(each)]
    if len(free) < 2:
        raise RuntimeFailure(f"hostUsers: false takes two directories of {', '.join(PLACES)}")
    place, top = free[:2]
    sources, mounts = [], []
    for mount in bundle["mounts"]:
        if mount["type"] == "bind":
            sources.append(mount["source"])
            mount = {**mount, "source": f"{place}/sources/{len(sources) - 1}"}
        mounts.append(mount)
    linux = dict(bundle["linux"])
    linux["namespaces"] = [*linux["namespaces"], {"type": "user", "path": f"/proc/{pid}/ns/user"}]
    ids = [{"containerID": 0, "hostID": first, "size": IDS}]
    linux |= {"uidMappings": ids, "gidMappings": ids}
    root = {**bundle["root"], "path": top}
    mapped = {
        "users": f"/proc/{pid}/ns/user",
        "place": place,
        "sources": sources,
        "layers": [*layers],
    }
    return {**bundle, "mounts": mounts, "linux": linux, "root": root}, mapped
