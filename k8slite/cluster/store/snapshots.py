"""Puts a cluster's store back to a snapshot from `etcdctl snapshot save`. Synchronous."""

from __future__ import annotations

import tempfile
from collections.abc import Collection
from pathlib import Path
from typing import Any

import attrs

from k8slite.cluster.layout import Layout
from k8slite.cluster.spec import ClusterSpec
from k8slite.cluster.store import members
from k8slite.cluster.store.interface import StoreData


def restore_snapshot(
    layout: Layout, spec: ClusterSpec, store: StoreData, snapshot: Path, down: Collection[int] = ()
) -> dict[str, Any]:
    """Give the members the data of a snapshot, and keep their former data as `raftkv-N.old`.

    No member may run. Those with the numbers in `down` join the new store as new members. Returns
    a report like that of `force_quorum`. Raises OSError, ValueError, KvError.
    """
    record = members.load(layout, spec)
    numbers = [number for number in spec.member_numbers if number not in down]
    if not numbers:
        raise ValueError("faults hold all members down: run `k8slite chaos heal` first")
    ids = [record.id_of(number) for number in numbers]
    with tempfile.TemporaryDirectory(dir=layout.data(""), prefix=".restore-") as scratch:
        restored = {id_: Path(scratch, str(id_)) for id_ in ids}
        revisions = store.restore(snapshot, restored)
        # Until all directories have been exchanged, old and new members must not start.
        members.save(layout, attrs.evolve(record, forcing=True))
        for number, directory in zip(numbers, restored.values(), strict=True):
            members.set_aside(layout, number)
            directory.rename(members.directory_of(layout, number))
    started = sorted({*record.started, *ids})
    members.renew(layout, attrs.evolve(record, forcing=False, started=started), down)
    return {
        "survivor": "a snapshot",
        "down": [f"raftkv-{number}" for number in down],
        "last_term": 0,
        "last_revision": revisions.last,
        "new_revision": revisions.new,
        "loss": f"All writes after revision {revisions.last} are lost.",
    }
