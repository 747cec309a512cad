"""Records the incarnation of each peer, so that a member that lost its data cannot come back.

Such a member has forgotten its votes and the entries that it acknowledged. If it returned under its
old id, committed entries could be lost. So the first incarnation seen for an id is the only valid
one. A machine without its data joins again as a new member with a new id.

Owns: the file `peers` in the member's directory, which is written atomically.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import trio

from raftkv.base.host import Disk
from raftkv.base.identity import StoreIdentity
from raftkv.errors import WrongCluster
from raftkv.storage.peer_file import read_incarnations, write_incarnations


class Incarnations:
    def __init__(self, disk: Disk, published: Callable[[int], int]) -> None:
        """Load the known incarnations of peers from the disk.

        `published`: returns the incarnation in the replicated member table, 0 if unknown.

        Raises Corrupt if the file is damaged.
        """
        self._disk = disk
        self._published = published
        self._known = read_incarnations(disk)
        self._writing = trio.Lock()

    @property
    def known(self) -> Mapping[int, int]:
        """The recorded incarnations by member ID, including removed members."""
        return self._known

    def observe(self, peer: int, incarnation: int) -> None:
        """Raise WrongCluster if the peer has another incarnation than recorded."""
        known = self._known.get(peer) or self._published(peer) or incarnation
        if known != incarnation:
            raise WrongCluster(
                f"member {peer} has a different log than before (incarnation "
                f"{incarnation:x}, known {known:x}): its data was lost or replaced; remove it "
                f"(`raftkv member remove {peer}`) and add it again under a new name"
            )

    async def check(self, peer: int, incarnation: int) -> None:
        """Verify a peer's incarnation, and record it if the peer is new. Raises WrongCluster."""
        self.observe(peer, incarnation)
        if peer in self._known:
            return
        async with self._writing:
            self.observe(peer, incarnation)
            self._known[peer] = incarnation
            await write_incarnations(self._disk, self._known)

    async def learn(self, store: StoreIdentity | None) -> None:
        """Record any additional incarnations that an accepted peer knows.

        This keeps the store recognizable even after all its members have been replaced.
        """
        if store is None or not store.is_established:
            return
        if not store.incarnations.keys() <= self._known.keys():
            async with self._writing:
                for id_, incarnation in store.incarnations.items():
                    self._known.setdefault(id_, self._published(id_) or incarnation)
                await write_incarnations(self._disk, self._known)
