"""Adapts containers for non-root users, who are root only in a user namespace.

Pure. The namespace's available IDs vary: a range of subordinate IDs, or root only.
"""

from __future__ import annotations

from typing import Any, Final

import attrs

from k8slite.kubelet.ids import Ids
from k8slite.kubelet.runtime.interface import ConfigFailure, Identity

TERMINALS_GROUP: Final = 5
"""The group of terminals by convention: tty."""


def check_identity(identity: Identity, ids: Ids) -> Identity:
    """Return the identity without supplementary groups that do not exist in the namespace.

    Raises ConfigFailure if the user or primary group does not exist.
    """
    for word, each, there in (
        ("user", identity.uid, ids.has_user(identity.uid)),
        ("group", identity.gid, ids.has_group(identity.gid)),
    ):
        if not there:
            raise ConfigFailure(
                f"{word} {each} does not exist in the cluster's user namespace: others than root "
                "take newuidmap (Debian's package uidmap) and ranges of yours in /etc/subuid and "
                "/etc/subgid when the cluster is started"
            )
    return attrs.evolve(identity, groups=tuple(g for g in identity.groups if ids.has_group(g)))


def adapt(bundle: dict[str, Any], ids: Ids, *, limited: bool) -> dict[str, Any]:
    """Return the bundle without unavailable features.

    `limited` says whether cgroups are available.
    """
    mounts = bundle["mounts"]
    if not ids.has_group(TERMINALS_GROUP):
        mounts = [
            {**mount, "options": [o for o in mount["options"] if o != f"gid={TERMINALS_GROUP}"]}
            for mount in mounts
        ]
    linux = dict(bundle["linux"])
    if not limited and ids.is_whole:  # root's containers keep a group, which guards the devices
        linux["resources"] = {"devices": linux["resources"]["devices"]}
    elif not limited:
        mounts = [mount for mount in mounts if mount["type"] != "cgroup"]
        linux["resources"] = {}
        del linux["cgroupsPath"]
    return {**bundle, "mounts": mounts, "linux": linux}
