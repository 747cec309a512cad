"""Distinguishes one store from another, even if both have the same name (pure).

Each member's log has an incarnation: a random number that is drawn when the log is made. A store
is known by the incarnations of its members, past and present, which they pass on to each other.
So it has an identity from its first election on, and no log entry has to agree on one.

After a forced quorum it is the same store, in a later generation. One that was restored from a
backup has new logs, and so is another store. It names the logs of the original as its ancestors.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple


def generation_of(lineage: int) -> int:
    """How many restores and forced quorums have led to this lineage."""
    return lineage >> 32


class StoreIdentity(NamedTuple):
    """A store's identity, as known to one member or client.

    lineage: see `raftkv.mvcc.members`; -1 while a member that joins has no log.
    incarnations: by member id.
    is_established: the member is or was part of a quorum. Until then it may know only itself.
    """

    cluster: str
    lineage: int
    incarnations: Mapping[int, int]
    is_established: bool
    ancestors: tuple[int, ...] = ()

    def is_same_store(self, other: StoreIdentity) -> bool:
        """Whether both identities list the same logs, allowing for a wiped member's new log."""
        common = self.incarnations.keys() & other.incarnations.keys()
        equal = sum(self.incarnations[id_] == other.incarnations[id_] for id_ in common)
        return self.cluster == other.cluster and 2 * equal > len(common)

    def is_other_store(self, other: StoreIdentity) -> bool:
        """Whether both identities are established and belong to different stores."""
        return self.is_established and other.is_established and not self.is_same_store(other)

    def is_continued_by(self, other: StoreIdentity) -> bool:
        """Whether the other is this store, and not a part that a forced quorum has left behind."""
        is_current = (
            self.lineage == other.lineage
            or min(self.lineage, other.lineage) < 0
            or generation_of(other.lineage) > generation_of(self.lineage)
        )
        return is_current and self.is_same_store(other)

    def merged(self, other: StoreIdentity) -> StoreIdentity:
        """Return this identity, extended by what the other one knows."""
        incarnations = {**other.incarnations, **self.incarnations}
        return self._replace(lineage=max(self.lineage, other.lineage), incarnations=incarnations)

    def to_wire(self) -> list[Any]:
        rows = sorted(self.incarnations.items())
        return [self.cluster, self.lineage, rows, self.is_established, self.ancestors]

    @classmethod
    def from_wire(cls, fields: object) -> StoreIdentity | None:
        """Decode the result of `to_wire`; None for anything else."""
        match fields:
            case [str(cluster), int(lineage), list(rows), bool(is_established), list(older), *_]:
                if _are_integers(older) and all(_are_integers(r) and len(r) == 2 for r in rows):
                    return cls(cluster, lineage, dict(rows), is_established, tuple(older))
        return None

    @classmethod
    def from_status(cls, status: Mapping[str, Any]) -> StoreIdentity | None:
        """Read the identity from a member's status, or None for release 1.0, which omits it."""
        if "incarnation" not in status:
            return None
        published = {id_: each for id_, each in status["incarnations"] if each}
        return cls(
            status["cluster"],
            status["lineage"] if status["members"] else -1,
            published | {status["id"]: status["incarnation"]},
            bool(published or status["leader"]),
        )


def _are_integers(values: object) -> bool:
    return isinstance(values, list) and all(type(each) is int for each in values)
