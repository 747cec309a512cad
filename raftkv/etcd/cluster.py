"""The Cluster service: lists and changes the members.

Each member knows its own address for etcd clients, and where it uses TLS (`status`). It is asked
for each list, and its answer is kept for the time in which it is down.

A new member gets the next free number as its id. It finds that out by its peer address when it
joins (`raftkv.cli.joining`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import urlsplit

import trio

from raftkv.base.grpc.etcd_messages import MESSAGES
from raftkv.base.grpc.server_call import Call
from raftkv.base.grpc.service import Method
from raftkv.base.grpc.status import GrpcError, Status
from raftkv.base.host import parse_address
from raftkv.base.kv.commands import MemberChange
from raftkv.client.forwarding import address_of_member
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import KvError, MemberExists, MemberNotFound, UnknownOutcome
from raftkv.etcd.member import Member
from raftkv.etcd.outcomes import bad_urls, not_enough_started, not_learner, peer_url_exists
from raftkv.wire.protocol import CLIENT_ADDRESS, LEARNS, MEMBER_ID, PEER_ADDRESS

log = logging.getLogger(__name__)

ASK_SECONDS: Final = 0.5
"""The limit for another member's status, or half an election timeout if that is longer."""
IDS_TRIED: Final = 64
SCHEMES: Final[dict[bool | None, str]] = {True: "https", False: "http"}
IsDone = Callable[[list[Any] | None], bool]
"""Tells from a member's row, or None if it has none, whether a change has been made."""
MemberMessage: Final = MESSAGES["Member"]
RESPONSES: Final = {
    name: MESSAGES[f"Member{name}Response"]
    for name in ("List", "Add", "Remove", "Promote", "Update")
}


def cluster_methods(member: Member, secure: bool, peers_secure: bool) -> dict[str, Method]:
    """The service's methods, by path. The two flags say whether clients and peers use TLS."""
    service = Cluster(member, "https" if secure else "http", "https" if peers_secure else "http")
    handlers = {
        "MemberList": service.members,
        "MemberAdd": service.add,
        "MemberRemove": service.remove,
        "MemberPromote": service.promote,
        "MemberUpdate": service.update,
    }
    return {
        f"/etcdserverpb.Cluster/{name}": Method(MESSAGES[f"{name}Request"], member.led(handler))
        for name, handler in handlers.items()
    }


class Cluster:
    def __init__(self, member: Member, scheme: str, peer_scheme: str) -> None:
        self._member = member
        self._scheme = scheme
        self._peer_scheme = peer_scheme
        self._statuses: dict[int, dict[str, Any]] = {}  # by member id

    async def members(self, call: Call, request: Any) -> Any:
        rows = await self._member.read(
            "members", request.linearizable, near=not request.linearizable
        )
        return await self._response("List", rows)

    async def add(self, call: Call, request: Any) -> Any:
        await self._member.require_root()
        address = _peer_address(list(request.peerURLs))
        if self._peer_scheme == "http" and urlsplit(request.peerURLs[0]).scheme == "https":
            text = "etcdserver: the members of this cluster use no TLS: give an http URL"
            raise GrpcError(Status.INVALID_ARGUMENT, text)
        rows = await self._rows()
        if any(row[PEER_ADDRESS] == address for row in rows):
            raise peer_url_exists()
        first = max(row[MEMBER_ID] for row in rows) + 1
        for id_ in range(first, first + IDS_TRIED):
            command: MemberChange = ("member_add", id_, "", address, not request.isLearner)
            try:
                await self._change(command, _is_at(address))
            except MemberExists:
                continue  # the id was used before
            rows = await self._rows()
            response = await self._response("Add", rows)
            response.member.CopyFrom(next(each for each in response.members if id_ == each.ID))
            return response
        raise MemberExists

    async def remove(self, call: Call, request: Any) -> Any:
        await self._find(request.ID)
        rows = [row for row in await self._rows() if row[MEMBER_ID] != request.ID]
        if all(row[LEARNS] for row in rows):
            raise not_enough_started()
        # A member that has removed itself can no longer ask the others for their addresses.
        response = await self._response("Remove", rows)
        await self._change(("member_remove", request.ID), lambda row: row is None)
        return response

    async def promote(self, call: Call, request: Any) -> Any:
        row = await self._find(request.ID)
        if not row[LEARNS]:
            raise not_learner()
        await self._change(
            ("member_promote", request.ID), lambda row: row is not None and not row[LEARNS]
        )
        return await self._response("Promote", await self._rows())

    async def update(self, call: Call, request: Any) -> Any:
        """The URL's scheme takes effect when the member restarts with it, as in etcd."""
        address = _peer_address(list(request.peerURLs))
        await self._find(request.ID)
        try:
            await self._change(("member_update", request.ID, address), _is_at(address))
        except MemberExists:
            raise peer_url_exists() from None
        return await self._response("Update", await self._rows())

    async def _change(self, command: MemberChange, is_done: IsDone) -> None:
        """Change a member. If the leader's answer is lost, look whether the change was made.

        Such a request cannot be repeated, as the second attempt would be refused.
        """
        try:
            await self._member.execute(command)
        except UnknownOutcome:
            rows = {row[MEMBER_ID]: row for row in await self._rows()}
            if not is_done(rows.get(command[1])):
                raise

    # --- addresses of members -------------------------------------------------------------------

    async def _rows(self) -> list[Any]:
        """Return `[id, name, peer address, client address, leads, learns]` for each member."""
        rows: list[Any] = await self._member.read("members", True)
        return rows

    async def _find(self, id_: int) -> list[Any]:
        """The row of a member that the caller wants to change. Raises KvError."""
        await self._member.require_root()
        for row in await self._rows():
            if row[MEMBER_ID] == id_:
                found: list[Any] = row
                return found
        raise MemberNotFound

    async def _response(self, kind: str, rows: list[Any]) -> Any:
        async with trio.open_nursery() as nursery:
            for row in rows:
                if row[CLIENT_ADDRESS]:
                    nursery.start_soon(self._ask, row[MEMBER_ID])
        members = [self._describe(row) for row in rows]
        return RESPONSES[kind](header=self._member.header(), members=members)

    def _describe(self, row: list[Any]) -> Any:
        id_, name, peer_address, _, _, learns = row
        status = self._statuses.get(id_, {})
        # Older members do not tell where they use TLS, and do as this one.
        scheme = SCHEMES.get(status.get("client_tls"), self._scheme)
        peer_scheme = SCHEMES.get(status.get("peer_tls"), self._peer_scheme)
        client_address = status.get("etcd_address")
        return MemberMessage(
            ID=id_,
            name=name,
            peerURLs=[f"{peer_scheme}://{peer_address}"] if peer_address else [],
            clientURLs=[f"{scheme}://{client_address}"] if client_address else [],
            isLearner=learns,
        )

    async def _ask(self, id_: int) -> None:
        with trio.move_on_after(max(ASK_SECONDS, self._member.election_seconds / 2)):
            try:
                self._statuses[id_] = await self._member.client.status(address_of_member(id_))
            except (*UNREACHABLE, KvError) as error:
                log.debug("cannot get the addresses of member %d: %s", id_, error)


def _is_at(address: str) -> IsDone:
    return lambda row: row is not None and row[PEER_ADDRESS] == address


def _peer_address(urls: list[str]) -> str:
    """Convert the only URL, `http://HOST:PORT`, to `HOST:PORT`. Raises GrpcError."""
    if len(urls) != 1:
        raise bad_urls()
    try:
        parts = urlsplit(urls[0])
        if parts.scheme in ("http", "https") and parts.path in ("", "/"):
            return str(parse_address(parts.netloc))
    except ValueError:
        pass
    raise bad_urls()
