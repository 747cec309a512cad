"""The isolation levels, the kinds of anomalies, and which level forbids which. Pure."""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

from k8slite.lab.journal.verdict import Cause


class Strength(IntEnum):
    """The strength of isolation. Each level forbids everything that the lower levels forbid."""

    READ_UNCOMMITTED = 0
    READ_COMMITTED = 1
    SNAPSHOT = 2
    SERIALIZABLE = 3


class Order(IntEnum):
    """The ordering guarantee that an isolation level adds: none, per-process or real-time."""

    NONE = 0
    PROCESS = 1
    REALTIME = 2


class Kind(NamedTuple):
    """A kind of anomaly, with the least strength and order that forbid it."""

    term: str
    """Its name in the literature."""
    name: str
    """Its common name."""
    strength: Strength
    order: Order = Order.NONE
    cause: Cause = Cause.ISOLATION

    def needing(self, order: Order) -> Kind:
        """The kind of a cycle that exists only if this order is required."""
        if order is Order.NONE:
            return self
        return self._replace(term=f"{self.term}-{order.name.lower()}", order=order)


class Level(NamedTuple):
    """An isolation level."""

    name: str
    strength: Strength
    order: Order = Order.NONE

    def forbids(self, kind: Kind) -> bool:
        return self.strength >= kind.strength and self.order >= kind.order

    def implies(self, other: Level) -> bool:
        return self.strength >= other.strength and self.order >= other.order


LEVELS: Final = {
    level.name: level
    for level in (
        Level("read-uncommitted", Strength.READ_UNCOMMITTED),
        Level("read-committed", Strength.READ_COMMITTED),
        Level("snapshot-isolation", Strength.SNAPSHOT),
        Level("strong-session-snapshot-isolation", Strength.SNAPSHOT, Order.PROCESS),
        Level("strong-snapshot-isolation", Strength.SNAPSHOT, Order.REALTIME),
        Level("serializable", Strength.SERIALIZABLE),
        Level("strong-session-serializable", Strength.SERIALIZABLE, Order.PROCESS),
        Level("strict-serializable", Strength.SERIALIZABLE, Order.REALTIME),
    )
}
SYNONYMS: Final = {"strong-serializable": "strict-serializable", "repeatable-read": "serializable"}
"""Elle's other names. Its repeatable read differs only in phantoms, which no list can show."""

LOST: Final = Kind("lost-append", "lost write", Strength.READ_UNCOMMITTED, cause=Cause.LOST)
DIVERGED: Final = Kind(
    "diverged-replicas", "diverged replicas", Strength.READ_UNCOMMITTED, cause=Cause.DIVERGED
)
INVENTED: Final = Kind(
    "garbage-read", "invented element", Strength.READ_UNCOMMITTED, cause=Cause.INVENTED
)
DUPLICATE: Final = Kind(
    "duplicate-elements", "duplicate", Strength.READ_UNCOMMITTED, cause=Cause.DUPLICATED
)
G0: Final = Kind("G0", "dirty write", Strength.READ_UNCOMMITTED)
G1A: Final = Kind("G1a", "dirty read", Strength.READ_COMMITTED, cause=Cause.DIRTY_READ)
G1B: Final = Kind("G1b", "intermediate read", Strength.READ_COMMITTED)
INCOMPATIBLE: Final = Kind("incompatible-order", "diverging lists", Strength.READ_COMMITTED)
REORDERED: Final = Kind("reordered-appends", "appends out of order", Strength.READ_COMMITTED)
FUTURE_READ: Final = Kind("future-read", "read of a later append", Strength.READ_COMMITTED)
G1C: Final = Kind("G1c", "circular information flow", Strength.READ_COMMITTED)
LOST_UPDATE: Final = Kind("lost-update", "lost update", Strength.SNAPSHOT)
G_SINGLE: Final = Kind("G-single", "read skew", Strength.SNAPSHOT)
G_NONADJACENT: Final = Kind("G-nonadjacent", "long fork", Strength.SNAPSHOT)
INTERNAL: Final = Kind("internal", "inconsistent transaction", Strength.SNAPSHOT)
G_SI: Final = Kind("G-SI", "write conflict", Strength.SNAPSHOT)
G2_ITEM: Final = Kind("G2-item", "write skew", Strength.SERIALIZABLE)

PLAINEST_FIRST: Final = (
    LOST, DIVERGED, INVENTED, DUPLICATE, G1A, INCOMPATIBLE, REORDERED, G0, G1B, FUTURE_READ, G1C,
    LOST_UPDATE, G_SINGLE, INTERNAL, G_NONADJACENT, G_SI, G2_ITEM,
)  # fmt: skip
KINDS: Final = tuple(kind.needing(order) for order in Order for kind in PLAINEST_FIRST)
"""All kinds of anomalies, in the order in which a failure prefers equally short examples."""
