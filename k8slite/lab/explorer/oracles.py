"""The oracles that need no reference, and the value of a violation. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import attrs

from k8slite.api.meta import Obj
from k8slite.lab.explorer.differences import Difference, is_ignored, lines_of
from k8slite.lab.explorer.history import History, Ref, Snapshot, ref_of
from k8slite.lab.explorer.views import EARLIER
from k8slite.lab.faults.api_faults import FOREIGN

__all__ = ["ORACLES", "Violated", "is_hot", "leftovers", "lost_update", "violated_by"]

ORACLES: Final = {
    "settles": "it stops writing",
    "same-end": "the objects end as in the undisturbed runs, and keep the changes of others",
    "same-effects": "nothing is created or deleted more often than in the undisturbed runs",
    "alive": "it keeps running, and handles the next change",
    "clean-deletion": "the deletion leaves no child and no finalizer",
    "idempotent": "a restart at rest creates and deletes nothing",
}
HOT_WRITES: Final = 30
HOT_SECONDS: Final = 2.0
"""So many writes of one object in this time are a loop, and no timer."""
_RETAINED: Final = ("persistentvolumeclaims", "persistentvolumes")
"""Operators keep data on purpose."""


@attrs.frozen(auto_exc=True)
class Violated(Exception):
    """An oracle does not hold. Violations with equal `signature`s are taken for one bug."""

    oracle: str
    text: str
    diff: Sequence[str] = ()
    signature: object = None


def violated_by(oracle: str, found: Sequence[Difference], more: Sequence[Difference]) -> Violated:
    """The violation that these differences are. Those in `more` are only shown."""
    first = min(found, key=lambda each: (bool(each.path), each.path.startswith("status.")))
    others = f" (and {len(found) - 1} more)" if len(found) > 1 else ""
    kind = "surplus" if first.kind == "creations" else first.kind
    return Violated(
        oracle, f"{first}{others}", lines_of([*found, *more]), (first.key.resource, kind)
    )


def is_hot(history: History, now: float) -> bool:
    """Whether the operator is writing one object over and over. `now` is the wall clock."""
    recent = history.writes(max(0, len(history.requests) - 20 * HOT_WRITES))
    refs = [ref_of(each) for each in recent if each.time > now - HOT_SECONDS]
    return any(refs.count(ref) >= HOT_WRITES for ref in set(refs))


def _marks(obj: Obj | None) -> set[str]:
    metadata = {} if obj is None else obj["metadata"]
    labels = {f"label {key}" for key in metadata.get("labels", ())}
    return labels | {f"finalizer {each}" for each in metadata.get("finalizers", ())}


def lost_update(history: History) -> Violated | None:
    """Whether the operator has undone the other party's change of a conflict.

    An operator may own all labels of its objects, and remove the new one after it has seen it. It
    has not seen it if the write is that of the conflict, has no resourceVersion, or keeps an older
    label of the other party.
    """
    writes = {each.revision: each for each in history.writes()}
    for change in history.changes:
        write = writes.get(change.revision)
        if write is None or change.new is None:
            continue
        kept = _marks(change.new)
        for mark in (f"finalizer {FOREIGN}", f"label {FOREIGN}"):
            is_blind = (
                "conflict" in write.faults or write.unconditional or f"label {EARLIER}" in kept
            )
            if mark in _marks(change.old) - kept and (is_blind or mark.startswith("finalizer")):
                what = mark.split()[0]
                return Violated(
                    "same-end",
                    f"its {write.verb} of {change.ref} removed the other party's {what}",
                    [
                        f"  {change.ref}",
                        f"-   metadata.{what}s: {FOREIGN}",
                        f"+   metadata.{what}s: lost",
                    ],
                    (change.ref.resource, "overwritten"),
                )
    return None


def leftovers(
    start: Snapshot,
    before: Snapshot,
    after: Snapshot,
    workload: Sequence[Ref],
    ignore: Sequence[str],
) -> list[Difference]:
    """What an undisturbed deletion has left: of the workload, or of the children made for it.

    A child is an object that the operator has made for the workload, that names one of its objects
    and that the deletion has not touched. Others may be shared, or be records of the deletion.
    """
    words = {ref.name for ref in workload}
    words |= {before.objects[ref]["metadata"]["uid"] for ref in workload if ref in before.objects}
    found = []
    for ref, obj in after.objects.items():
        metadata = obj["metadata"]
        mentions = [*metadata.get("labels", {}).values(), *metadata.get("annotations", {}).values()]
        is_named = any(f"-{word}-" in f"-{ref.name}-" or word in mentions for word in words)
        is_made = ref in after.touched and metadata["uid"] not in start.lives
        is_child = is_made and is_named and before.objects.get(ref) == obj
        if is_ignored(ignore, ref) or ref.resource in _RETAINED:
            continue
        if ref in workload or is_child:
            found.append(Difference(ref, "surplus", "", "0", "1"))
    return found
