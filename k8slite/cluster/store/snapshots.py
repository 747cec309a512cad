"""Puts a cluster's store back to a snapshot from `etcdctl snapshot save`. Synchronous."""

from __future__ import annotations

import tempfile
from collections.abc import Collection
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import directories, members
from k8slite.cluster.store.interface import StoreData
from raftkv import recovery

SYSTEM_NAMESPACE: Final = b"/registry/namespaces/kube-system"
ROOT_CA: Final = b"/registry/configmaps/kube-system/kube-root-ca.crt"
ENCRYPTED: Final = b"k8s:enc:"


def check_origin(layout: Layout, snapshot: bytes) -> None:
    """Check that a snapshot is intact and of this cluster. Raises OSError, ValueError, KvError.

    Another cluster's objects would name foreign nodes, addresses and keys.
    """
    found = recovery.values_in(snapshot, (SYSTEM_NAMESPACE, ROOT_CA))
    if SYSTEM_NAMESPACE not in found:
        raise ValueError("it has no Kubernetes objects below /registry")
    # A cluster without controllers does not publish its CA.
    published = found.get(ROOT_CA, ENCRYPTED)
    own = (layout.pki / "ca.crt").read_bytes().splitlines()
    if not published.startswith(ENCRYPTED) and not all(line in published for line in own):
        raise ValueError("it is from a cluster with another certificate authority")


def restore_snapshot(
    layout: Layout,
    spec: ClusterSpec,
    store: StoreData,
    snapshot: Path,
    down: Collection[int] = (),
    cut_off: Collection[int] = (),
) -> dict[str, Any]:
    """Give the members the data of a snapshot, and keep their former data as `raftkv-N.old`.

    Only the members with the numbers in `cut_off` may run, and they are left in the old store.
    Those in `down` join the new store as new members. Returns a report like that of `force_quorum`.
    Raises OSError, ValueError, KvError.
    """
    record = members.load(layout, spec)
    numbers = [number for number in spec.member_numbers if number not in (*down, *cut_off)]
    ids = [record.id_of(number) for number in numbers]
    with tempfile.TemporaryDirectory(dir=layout.data(""), prefix=".restore-") as scratch:
        restored = {id_: Path(scratch, str(id_)) for id_ in ids}
        revisions = store.restore(snapshot, restored)
        # Until all directories have been exchanged, old and new members must not start.
        members.save(layout, attrs.evolve(record, forcing=True))
        directories.exchange(layout, spec, dict(zip(numbers, restored.values(), strict=True)))
    started = sorted({*record.started, *ids})
    directories.empty(layout, spec, attrs.evolve(record, forcing=False, started=started), down)
    return {
        "survivor": "a snapshot",
        "down": [f"raftkv-{number}" for number in down],
        "cut_off": [f"raftkv-{number}" for number in cut_off],
        "last_term": 0,
        "last_revision": revisions.last,
        "new_revision": revisions.new,
        "loss": f"All writes after revision {revisions.last} are lost.",
    }
