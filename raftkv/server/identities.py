"""Tracks this member's view of its store's identity (see `raftkv.base.identity`)."""

from __future__ import annotations

import attrs

from raftkv.base.identity import StoreIdentity
from raftkv.server.incarnations import Incarnations
from raftkv.server.peer import Self
from raftkv.server.replica import Replica
from raftkv.storage.backup import FIRST_INDEX


@attrs.frozen
class Identities:
    """Determines which store this member belongs to.

    `commit_at_start`: the commit index on the disk, up to which the log is replayed first.
    """

    me: Self
    incarnations: Incarnations
    replica: Replica
    commit_at_start: int
    ancestors: tuple[int, ...]

    def own(self) -> StoreIdentity:
        me, replica = self.me, self.replica
        published = {
            each.id: each.incarnation for each in replica.machine.members if each.incarnation
        }
        is_replaying = self.commit_at_start > max(replica.applied, FIRST_INDEX)
        return StoreIdentity(
            me.cluster,
            me.lineage(),
            {**self.incarnations.known, **published, me.id: me.incarnation},
            bool(published or replica.node.leader or is_replaying),
            self.ancestors,
        )
