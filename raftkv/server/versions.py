"""Upgrades the store's version once every member has announced support for the new one.

Until then the log has only commands that all members can apply, and any member may return to the
older program. Afterwards that program opens no data directory, and the peers tell it to stop.
"""

from __future__ import annotations

from raftkv.errors import NotCapable, ProposalDropped
from raftkv.server.inbox import Proposal
from raftkv.server.leases import IGNORED
from raftkv.server.peers import Peers
from raftkv.server.replica import Replica
from raftkv.wire.protocol import STORE_VERSION


class Versions:
    """The leader's part. Runs in the replica's task."""

    def __init__(self, replica: Replica, peers: Peers) -> None:
        self._replica = replica
        self._peers = peers

    def raise_if_possible(self) -> None:
        """Finish an upgrade. A single voter depends on no other, and so can wait for a need."""
        is_behind = self._replica.machine.members.version < STORE_VERSION
        if is_behind and len(self._replica.node.configuration.voters) > 1 and not self._obstacles():
            self._propose()

    def _propose(self) -> None:
        self._replica.inbox.propose([Proposal(IGNORED, 0, ("store_version", STORE_VERSION))])

    def require_latest(self) -> None:
        """Raise KvError unless the commands of the latest version may be proposed."""
        if self._replica.machine.members.version >= STORE_VERSION:
            return
        if obstacles := self._obstacles():
            raise NotCapable(
                f"{NotCapable.text}: this needs raftkv 1.1 on every member, but "
                f"{', and '.join(obstacles)}; upgrade, start or remove such members first"
            )
        self._propose()
        raise ProposalDropped("etcdserver: the version of the store is being raised; try again")

    def _obstacles(self) -> list[str]:
        found = []
        for member in self._replica.node.configuration.members:
            if member == self._peers.me.id:
                continue
            peer = self._peers.peers.get(member)
            if peer is None or not peer.version:
                if not self._is_unstarted_learner(member):
                    found.append(f"member {member} has not told its version")
            elif peer.version < STORE_VERSION:
                found.append(f"{peer.name or member} runs an older version")
        return found

    def _is_unstarted_learner(self, member: int) -> bool:
        """Whether a member is a learner that has never started.

        Such a member has no data to lose, and may be waiting for its address to be corrected.
        """
        info = self._replica.machine.members.get(member)
        is_learner = member in self._replica.node.configuration.learners
        return is_learner and not (info and info.incarnation)
