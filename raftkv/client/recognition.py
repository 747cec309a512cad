"""Makes sure that a client's connections all lead to one store.

Addresses are reused, as among pods, so another store may answer where a member was. The client's
store is the first one that answers with a quorum behind it. No request is sent on a connection
before its member has shown that it belongs to that store.

A store that was restored from a backup of it is its successor, unless the original still works: it
may as well be a copy for trying something. A client never returns to a store that it has left.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from raftkv.base.host import Address
from raftkv.base.identity import StoreIdentity
from raftkv.base.starvation import stretched
from raftkv.client.connection import Connection
from raftkv.errors import NoLeader
from raftkv.wire.protocol import HELLO_IDENTITY, VERSION, is_error

log = logging.getLogger(__name__)

OTHER_STORE: Final = (
    "it belongs to another store than the one that this client has used; to use that one, open a "
    "new client"
)
SUCCESSION_SECONDS: Final = 3.0
"""For how long the original must be without a leader, if any of its members answers."""
SUCCESSION_ELECTIONS: Final = 3
"""The same in election timeouts, if that is longer."""
LOOK_AGAIN_SECONDS: Final = 0.2
"""How often to ask the original store for a leader before switching to its restored copy."""


class NotOurs(OSError):
    """A member cannot show that it belongs to the client's store, and so counts as unreachable."""


class NoQuorumYet(NotOurs):
    """A member has never been part of a quorum, so it is not known which store it belongs to."""


class Restored(NotOurs):
    """A member is of a store that was restored from a backup of the client's."""

    def __init__(self, store: StoreIdentity) -> None:
        super().__init__("it belongs to a restored copy of this client's store, which still works")
        self.store = store


async def introduction(
    connection: Connection, token: str | None
) -> tuple[str, StoreIdentity | None]:
    """Ask a member for its cluster name and, if it reports one, its store identity.

    Release 1.1 tells it only in its status, which may need the token. Release 1.0 does not.
    Raises ConnectionLost, NotOurs.
    """
    hello = await connection.call("hello", VERSION)
    if is_error(hello):
        _, _, message, *_ = hello
        raise NotOurs(message)
    if len(hello) != HELLO_IDENTITY:
        identity = hello[HELLO_IDENTITY] if len(hello) > HELLO_IDENTITY else None
        return hello[0], StoreIdentity.from_wire(identity)
    connection.act_as(token)
    status = await connection.call("status")
    return hello[0], None if is_error(status) else StoreIdentity.from_status(status[0])


class Recognition:
    """Tracks the identity of a client's store. Safe to use from several tasks at once."""

    def __init__(self) -> None:
        self._store: StoreIdentity | None = None
        self._cluster: str | None = None
        self._reported: set[Address] = set()
        self._left: set[int] = set()  # the incarnations of earlier stores
        self.epoch = 0
        """Grows with each forced quorum and restore, after which connections are checked again."""

    @property
    def is_bound(self) -> bool:
        """Whether a member has answered, and so has decided which store is the client's."""
        return self._cluster is not None

    async def check(self, connection: Connection, token: str | None, *, is_binding: bool) -> None:
        """Raise NotOurs or ConnectionLost unless requests may be sent on the connection.

        Without `is_binding`, a new client may also ask a member that has no quorum yet.
        """
        cluster, theirs = await introduction(connection, token)
        ours = self._store
        if self._cluster not in (None, cluster):
            raise self._other_store(connection.address)
        if theirs is None:
            self._cluster = cluster
        elif ours is not None and ours.is_continued_by(theirs):
            self._store = ours.merged(theirs)
            self.epoch += self._store.lineage != ours.lineage
        elif not theirs.is_established:
            if ours is None and not is_binding:
                return
            raise NoQuorumYet(NoLeader.text)
        elif ours is None:
            self._store, self._cluster = theirs, cluster
        elif self._is_successor(theirs):
            raise Restored(theirs)
        else:
            raise self._other_store(connection.address)
        self._reported.discard(connection.address)
        connection.epoch = self.epoch

    def _is_successor(self, theirs: StoreIdentity) -> bool:
        assert self._store is not None
        known = {*self._left, *self._store.incarnations.values()}
        return known.isdisjoint(theirs.incarnations.values()) and bool(known & {*theirs.ancestors})

    async def follow(
        self,
        restored: Restored,
        ask: Callable[[], Awaitable[list[bool]]],
        election_seconds: float = 0.0,
    ) -> None:
        """Switch to a restored store, or raise `restored` if the original still has a leader.

        `ask` tells, for each member of the original that answers, whether it knows one.
        """
        seconds = max(SUCCESSION_SECONDS, SUCCESSION_ELECTIONS * election_seconds)
        deadline = trio.current_time() + stretched(seconds)
        while (answers := await ask()) and self._is_successor(restored.store):
            if any(answers):
                raise restored
            if trio.current_time() >= deadline:
                break
            await trio.sleep(LOOK_AGAIN_SECONDS)
        if self._store is not None and self._is_successor(restored.store):
            log.warning("going on with a store that was restored from a backup")
            self._left.update(self._store.incarnations.values())
            self._store = restored.store
            self.epoch += 1

    def _other_store(self, address: Address) -> NotOurs:
        if address not in self._reported:
            self._reported.add(address)
            log.warning("not using the member at %s: %s", address, OTHER_STORE)
        return NotOurs(OTHER_STORE)
