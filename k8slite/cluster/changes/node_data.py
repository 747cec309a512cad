"""Moves the user's data on a node that leaves to the trash.

The API only supplies the names of claims. Without it, the data is kept as the node's disk.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.api.kinds import PERSISTENT_VOLUMES
from k8slite.api.meta import Obj
from k8slite.client.client import open_client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.components.context import Context
from k8slite.cluster.nodes.hosts import virtual_disk_of
from k8slite.cluster.settings.spec import Component
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.trash import NODE_REMOVAL, Keeper, Origin, Trash, holds_files
from k8slite.kubelet.host import user_data
from raftkv.base.starvation import stretched

API_SECONDS: Final = 5.0
HOSTNAME: Final = "kubernetes.io/hostname"


def list_volumes(context: Context) -> Sequence[Obj]:
    """Return the cluster's PersistentVolumes, or none if the API does not answer."""
    # In a user namespace, jobs reach the API servers as nodes do.
    config = attrs.evolve(context, component=Component("kubelet", 1)).client("admin")

    async def ask() -> Sequence[Obj]:
        async with open_client(config, context.host) as api:
            with trio.move_on_after(stretched(API_SECONDS)), contextlib.suppress(*REQUEST_ERRORS):
                return (await api.list(PERSISTENT_VOLUMES)).items
        return ()

    return trio.run(ask)


def keep_data(layout: Layout, node: str, volumes: Callable[[], Sequence[Obj]]) -> None:
    """Empty a stopped node of the user's data, which becomes one trash entry. Raises OSError."""
    trash = Trash(layout)
    directory = layout.node(node)
    if not trash.is_on:
        virtual_disk_of(layout, node).discard()
        return
    virtual_disk_of(layout, node).release()
    keeper = Keeper(trash, NODE_REMOVAL)
    claims = _claims_on(directory, volumes()) if (directory / user_data.ROOT).exists() else ()
    for origin in sorted(claims, key=lambda each: each.directory):
        if origin.directory.is_dir() and holds_files(origin.directory):
            keeper.move_volume(origin)
    for area in user_data.areas_with_data(directory):
        name = "-".join(filter(None, (node, user_data.AREAS[area])))
        keeper.move_volume(Origin(directory / area, "", name, node=node))


def _claims_on(node: Path, volumes: Sequence[Obj]) -> Iterator[Origin]:
    """Locate the claims that may have a directory of their own on a node."""
    for spec in (volume["spec"] for volume in volumes):
        source, claim = spec.get("hostPath") or spec.get("local"), spec.get("claimRef") or {}
        names = claim.get("namespace", ""), claim.get("name", "")
        if not (source and all(names) and _allows(spec, node.name)) or "/" in "".join(names):
            continue
        with contextlib.suppress(OSError):  # its links form a loop
            directory = user_data.stored_at(node, source["path"])
            if user_data.is_only_user_data(str(directory.relative_to(node))):
                yield Origin(directory, *names, node=node.name)


def _allows(spec: Obj, node: str) -> bool:
    """Whether a volume's node affinity, if it names nodes, names this one."""
    terms = ((spec.get("nodeAffinity") or {}).get("required") or {}).get("nodeSelectorTerms") or ()
    rules = (rule for term in terms for rule in term.get("matchExpressions") or ())
    named = [r["values"] for r in rules if (r["key"], r["operator"]) == (HOSTNAME, "In")]
    return not named or any(node in values for values in named)
