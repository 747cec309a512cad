"""Members and their addresses, combined from the Raft configuration, the log and announcements.

Owns: the addresses used to connect to peers, what the leader publishes in the replicated member
table, and the checks of membership requests. Synchronous; runs in the replica's task.

A configuration is valid as soon as its entry is in the log (`raftkv.raft.membership`), but the
member table contains a new member only when the change is committed. Until then its address comes
from the entry (`appended`). An address from this member's own command line takes precedence, as it
may be that of a proxy. But for a member that has moved, all known addresses are tried in turn.

The leader publishes what members announce in their hellos. It promotes learners that were added to
become voters, one at a time, when they have caught up.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Sequence
from typing import Any

from raftkv.base.host import Address, parse_address
from raftkv.base.kv.commands import MemberChange, MemberPublish
from raftkv.base.reports import report
from raftkv.errors import (
    InvalidRequest,
    KvError,
    LearnerNotReady,
    MemberNotFound,
    ProposalDropped,
    TooManyLearners,
    UnhealthyCluster,
)
from raftkv.mvcc.members import MemberInfo, MemberTable
from raftkv.raft import errors as raft_errors
from raftkv.raft.membership import Change, ChangeKind, Configuration, decode
from raftkv.raft.messages import MEMBERSHIP, Entry
from raftkv.raft.node import RaftNode
from raftkv.server.config import ServerConfig
from raftkv.server.inbox import Inbox, Proposal, ReplyTo
from raftkv.server.peers import Peers
from raftkv.wire.framing import pack, unpack

log = logging.getLogger(__name__)


class Roster(ReplyTo):
    def __init__(self, config: ServerConfig, peers: Peers) -> None:
        self._config = config
        self._peers = peers
        self._announced: dict[int, MemberInfo] = {}
        self._seen: tuple[Configuration, MemberTable, int, int] | None = None
        self._publishing: set[int] = set()

    # --- addresses ------------------------------------------------------------------------------

    def appended(self, entries: Sequence[Entry]) -> None:
        """Record the addresses of members that are added by new log entries."""
        for entry in entries:
            if entry.kind == MEMBERSHIP:
                command = context_of(entry)
                if command is not None and command[0] == "member_add":
                    _, member, name, address, promote = command
                    self._announced[member] = MemberInfo(member, name, address, promote=promote)

    def refresh(self, configuration: Configuration, table: MemberTable, leader: int = 0) -> None:
        """Connect to the current members, and to no others. Cheap if nothing has changed.

        A `leader` that removes itself stays connected for as long as it leads. It needs this
        member's acknowledgement to commit its removal, and then hands over to a successor.
        """
        if self._seen is not None:
            seen_configuration, seen_table, changes, seen_leader = self._seen
            is_same = seen_configuration is configuration and seen_table is table
            if is_same and changes == table.changes and leader == seen_leader:
                return
        self._seen = (configuration, table, table.changes, leader)
        members = configuration.members or tuple(sorted(self._config.peers))
        addresses = {id_: self.peer_address(id_, table) for id_ in members}
        leading = self._peers.peers.get(leader)
        if leading is not None and not leading.guest:
            addresses.setdefault(leader, leading.address)
        self._peers.update({id_: found for id_, found in addresses.items() if found is not None})
        self._peers.require_version(table.version)
        for info in table:
            peer = self._peers.peers.get(info.id)
            if peer is None:
                continue
            is_direct = info.incarnation and str(peer.address) == info.peer_address
            if is_direct or info.id in table.superseded:
                given = str(self._given(info.id, table) or "")
                peer.other_addresses = (given, table.superseded.get(info.id, ""))

    def peer_address(self, member: int, table: MemberTable) -> Address | None:
        given = self._given(member, table)
        if given is not None and member not in table.superseded:
            return given
        for info in (table.get(member), self._announced.get(member)):
            if info is not None and info.peer_address:
                with contextlib.suppress(ValueError):
                    return parse_address(info.peer_address)
        return None

    def _given(self, member: int, table: MemberTable) -> Address | None:
        """Return the address from the command line, unless it belongs to another member ID."""
        name = self._config.peer_names.get(member)
        if name and any(info.name == name and info.id != member for info in table):
            return None
        return self._config.peers.get(member)

    def describe(self, member: int, table: MemberTable) -> MemberInfo:
        """Describe a member from its own announcement, or else from the member table."""
        told = self._told(member)
        if told is not None:
            return told
        given = self._given(member, table)
        recorded = table.get(member) or self._announced.get(member)
        return recorded or MemberInfo(member, "", str(given) if given else "")

    def _told(self, member: int) -> MemberInfo | None:
        me = self._peers.me
        if member == me.id:
            told_address = str(me.peer_address())
            client = str(me.client_address())
            return MemberInfo(me.id, me.name, told_address, client, me.incarnation)
        peer = self._peers.peers.get(member)
        if peer is None or not peer.incarnation:
            return None
        client = str(peer.client_address) if peer.client_address else ""
        return MemberInfo(member, peer.name, peer.told_address, client, peer.incarnation)

    # --- the leader's part ----------------------------------------------------------------------

    def tick(self, node: RaftNode, table: MemberTable, inbox: Inbox) -> None:
        """Publish members' addresses. Called at each tick of the leader."""
        for command in self._updates(node.configuration.members, table):
            if command[1] not in self._publishing:
                self._publishing.add(command[1])
                inbox.propose([Proposal(self, command[1], command)])

    def reply(self, request_id: int, result: Any) -> None:
        """Handle the result of a `member_info` command. A failed command is proposed again."""
        self._publishing.discard(request_id)

    def _updates(self, members: Sequence[int], table: MemberTable) -> list[MemberPublish]:
        """The commands that bring the member table up to date with the announcements."""
        commands: list[MemberPublish] = []
        for member in members:
            known = table.get(member)
            now = self.describe(member, table)
            if now == MemberInfo(member, "", ""):
                continue  # just proposed; its own entry will add it to the table
            if known is not None:
                incarnation = known.incarnation or now.incarnation
                now = now._replace(promote=known.promote, incarnation=incarnation)
            has_moved = (
                table.superseded.get(member)
                and self._told(member) is not None
                and now.peer_address != table.superseded[member]
            )
            if table.with_move(now) != known or has_moved:
                commands.append(("member_info", *now[:5]))
        return commands

    def future_voters(self, node: RaftNode, table: MemberTable) -> list[int]:
        """The connected learners that were added to become voters."""
        found = []
        for member in node.configuration.learners:
            info = table.get(member)
            peer = self._peers.peers.get(member)
            if info and info.promote and peer and peer.connected:
                found.append(member)
        return found

    def promote(self, node: RaftNode, table: MemberTable, probed: int = 0) -> None:
        """Promote the future voters that have caught up. `probed`: see `RaftNode.probe`."""
        for member in self.future_voters(node, table):
            with contextlib.suppress(raft_errors.RaftError):
                node.propose_membership(Change(ChangeKind.ADD_VOTER, member), probed)
                log.info("learner becomes a voter member=%d", member)
                report("membershipProposed", change="promote", id=member)

    def check(
        self,
        command: MemberChange,
        configuration: Configuration,
        table: MemberTable,
        listening: bool,
    ) -> None:
        """Raise KvError if the leader refuses a change. The Raft core makes further checks."""
        member = command[1]
        if command[0] == "member_add":
            _, _, name, address, _ = command
            _check_address(address, listening)
            known = MemberTable.load(table.dump())
            for id_ in configuration.members:
                known.update(self.describe(id_, table))
            known.check_new(member, name, address)
            if len(configuration.learners) >= self._config.learners_max:
                raise TooManyLearners
        elif member not in configuration.members:
            raise MemberNotFound(f"{MemberNotFound.text}: no member has id {member}")
        elif command[0] == "member_update":
            _, _, address = command
            _check_address(address, listening)
            if any(table.get(each) is None for each in configuration.members):
                raise ProposalDropped("etcdserver: the addresses are not published yet; try again")


def _check_address(address: str, listening: bool) -> None:
    if not listening:
        raise InvalidRequest(
            "etcdserver: this member listens for no peers; start it again with --peers "
            "NAME=HOST:PORT, naming itself, then add members"
        )
    try:
        parse_address(address)
    except ValueError as error:
        raise InvalidRequest(f"etcdserver: the peer address {error}") from error


def change_of(command: MemberChange) -> Change:
    """The Raft core's change for a command. `member_promote` does not change the member table."""
    member = command[1]
    if command[0] == "member_add":
        return Change(ChangeKind.ADD_LEARNER, member, pack(command))
    if command[0] == "member_remove":
        return Change(ChangeKind.REMOVE, member, pack(command))
    return Change(ChangeKind.ADD_VOTER, member)


def context_of(entry: Entry) -> MemberChange | None:
    """The member table's command in a MEMBERSHIP entry, if any."""
    context = decode(entry.data)[1]
    if not context:
        return None
    command: MemberChange = unpack(context)
    return command


REFUSALS: tuple[tuple[type[raft_errors.RaftError], type[KvError]], ...] = (
    (raft_errors.ChangeTooEarly, ProposalDropped),
    (raft_errors.ProposalDropped, ProposalDropped),
    (raft_errors.LearnerBehind, LearnerNotReady),
    (raft_errors.QuorumAtRisk, UnhealthyCluster),
)


def refusal_of(error: raft_errors.RaftError) -> KvError:
    """Convert an error of the Raft core to one for clients."""
    for kind, found in REFUSALS:
        if isinstance(error, kind):
            return found(f"{found.text}: {error}")
    return InvalidRequest(f"etcdserver: {error}")
