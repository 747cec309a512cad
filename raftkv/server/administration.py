"""Passes membership changes and leadership transfers from an administrator to the replica."""

from __future__ import annotations

import contextlib
import logging

import attrs
import trio

from raftkv.base.kv.commands import MemberChange
from raftkv.errors import KvError
from raftkv.raft.errors import RaftError
from raftkv.server.client_sessions import Session
from raftkv.server.config import ServerConfig
from raftkv.server.inbox import Proposal, Read
from raftkv.server.replica import Replica
from raftkv.server.roster import Roster
from raftkv.server.versions import Versions

log = logging.getLogger(__name__)

HANDOVER_ELECTIONS = 1


@attrs.frozen
class Administration:
    config: ServerConfig
    replica: Replica
    roster: Roster
    versions: Versions

    def change_membership(
        self, session: Session, request_id: int, command: MemberChange, listens_for_peers: bool
    ) -> None:
        replica = self.replica
        proposal = Proposal(session.caller, request_id, command)

        def update() -> None:
            configuration, table = replica.node.configuration, replica.machine.members
            self.roster.check(command, configuration, table, listens_for_peers)
            self.versions.require_latest()
            replica.inbox.propose([proposal])

        def change() -> None:
            try:
                replica.change_membership(proposal, listens_for_peers)
            except KvError as error:
                session.fail(request_id, error)

        if command[0] == "member_update":  # Raft knows no addresses, so it is an ordinary command.
            replica.inbox.reads.append(Read(session.caller, request_id, command[0], [update]))
            replica.inbox.wake()
        else:
            replica.inbox.call(change)

    def move_leader(self, session: Session, request_id: int, to: int) -> None:
        def transfer() -> None:
            if (refusal := self.replica.refusal()) is not None:
                session.fail(request_id, refusal)
            else:
                self.replica.handovers.ask(session, request_id, to)

        self.replica.inbox.call(transfer)

    async def hand_over(self) -> None:
        """Transfer leadership to the member that is furthest ahead, and wait a while for that."""
        replica, node = self.replica, self.replica.node
        if not replica.is_leader or len(node.configuration.voters) == 1:
            return
        successor = 0

        def transfer() -> None:
            with contextlib.suppress(RaftError):
                replica.handovers.begin(successor)

        with trio.move_on_after(HANDOVER_ELECTIONS * self.config.election_seconds):
            while replica.is_leader:
                if not successor and (successor := self._choose_successor()):
                    log.info("transferring leadership to=%d", successor)
                    replica.inbox.call(transfer)
                await trio.sleep(self.config.tick_seconds / 4)

    def _choose_successor(self) -> int:
        """Return the active voter that is furthest ahead, or 0.

        After each quorum check, no member counts as active until it has answered a heartbeat.
        """
        peers = self.replica.node.status().progress.items()
        voters = [(peer.match, id_) for id_, peer in peers if peer.active and not peer.learner]
        return max(voters)[1] if voters else 0
