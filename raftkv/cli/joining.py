"""Lets a member that was added to a running cluster discover its own identity.

Owns: the file `joined` in its data directory. The cluster chose the member's id, so later starts
cannot derive it from the name. A restore writes the file too, so that a start needs no flags.
"""

from __future__ import annotations

import json
import socket
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import trio

from raftkv.base.cli.parser import UsageError
from raftkv.base.host import Address, Tls, parse_address
from raftkv.base.linux.host import OsDisk, OsHost
from raftkv.base.streams import GONE, secured
from raftkv.cli.flags import member_id
from raftkv.client import open_client
from raftkv.errors import Corrupt, ProtocolError, StorageFailed, UserEmpty
from raftkv.wire.framing import FrameReader, encode, flatten
from raftkv.wire.protocol import MAX_FRAME_FROM_CLIENT, WHO_ARE_MEMBERS

FILE: Final = "joined"
VERSION: Final = 1
JOIN_SECONDS: Final = 30.0
ASK_SECONDS: Final = 5.0
"""Time limit for asking one peer for the members, before the next peer is tried."""
PAUSE_SECONDS: Final = 0.2


class Row(NamedTuple):
    """A member as the cluster lists it. Only one that has run has a client address."""

    id: int
    name: str
    peer_address: str
    client_address: str
    leader: bool
    learner: bool


class Joined(NamedTuple):
    """The identity that a member learned when it joined."""

    cluster: str
    id: int
    name: str
    peer_address: str


def read_joined(directory: str) -> Joined | None:
    """The content of the file `joined`; None if the directory has none. Raises Corrupt."""
    path = Path(directory, FILE)
    try:
        fields = json.loads(path.read_bytes())
        joined = Joined(**fields["member"])
        if fields["version"] == VERSION and tuple(map(type, joined)) == (str, int, str, str):
            parse_address(joined.peer_address)
            return joined
    except FileNotFoundError:
        return None
    except (ValueError, TypeError, KeyError):
        pass
    raise Corrupt(f"{path} is damaged or of a newer version: remove the member, and add it again")


async def record(directory: str, joined: Joined) -> None:
    """Write the file durably. This comes before the log, so that no log is ever without it."""
    data = json.dumps({"version": VERSION, "member": joined._asdict()}).encode()
    try:
        await OsDisk(directory).replace(FILE, data)
    except OSError as error:
        raise StorageFailed(f"{directory} cannot be used: {error.strerror}") from error


def find_self(rows: Sequence[Row], name: str, address: Address | None) -> Row:
    """The member with this peer address, as in etcd, or else with this name. Raises UsageError."""
    listed = [row for row in rows if row.peer_address]
    found = (
        [row for row in listed if parse_address(row.peer_address) == address]
        or [row for row in listed if row.name == name]
        or [row for row in listed if is_same_address(parse_address(row.peer_address), address)]
        or [row for row in listed if row.learner and not row.name and row.id == member_id(name)]
    )
    if not found:
        unnamed = " or ".join(row.peer_address for row in listed if row.learner and not row.name)
        raise UsageError(
            f"{name} is not a member of this cluster yet: run `raftkv member add {name} "
            f"{address or 'HOST:PORT'}` first"
            + (f", or say with --peer-advertise that it is the one at {unnamed}" if unnamed else "")
        )
    own = found[0]
    if own.name != name and (own.client_address or not own.learner):
        raise UsageError(f"{address} is the address of the member {own.name or own.id}, not {name}")
    if any(row.name == name and row is not own for row in rows):
        raise UsageError(f"--name {name}: a member with another address has this name")
    return own


def is_same_address(one: Address, other: Address | None) -> bool:
    return one == other or bool(_resolved(one) & _resolved(other))


def _resolved(address: Address | None) -> set[Any]:
    try:
        return {found[4] for found in socket.getaddrinfo(*address)} if address else set()
    except (OSError, UnicodeError):
        return set()


async def ask_as_client(
    endpoints: Sequence[Address], tls: Tls | None, user: str | None = None, password: str = ""
) -> tuple[str, list[Row]]:
    """The name of the cluster and its members. Raises trio.TooSlowError."""
    host = OsHost()
    async with open_client(
        endpoints, host.net, tls=tls, rng=host.rng, user=user, password=password
    ) as kv:
        with trio.move_on_after(JOIN_SECONDS):
            try:
                rows = [Row(**member) for member in await kv.members()]
            except UserEmpty:
                raise UsageError("the store has users, so --join needs --user") from None
            return (await kv.status())["cluster"], rows
        raise _unanswered(endpoints, kv.last_problem)


async def ask_as_peer(
    peers: Sequence[Address], tls: Tls | None, plain: Sequence[Address] = ()
) -> tuple[str, list[Row]]:
    """Like `ask_as_client`, at peer addresses. Only the leader knows every new member.

    `plain`: those of them that listen without TLS.
    """
    problem = ""
    with trio.move_on_after(JOIN_SECONDS):
        while True:
            for address in peers:
                try:
                    with trio.fail_after(ASK_SECONDS):
                        cluster, member, members = await _ask(
                            address, None if address in plain else tls
                        )
                    rows = [Row(*each) for each in members]
                except (*GONE, ProtocolError, ValueError, TypeError, trio.TooSlowError) as error:
                    problem = f"{address}: {str(error) or 'no answer in time'}"
                    continue
                if any(row.leader and row.id == member for row in rows):
                    return cluster, rows
                problem = f"{address} is not the leader"
            await trio.sleep(PAUSE_SECONDS)
    raise _unanswered(peers, problem)


async def _ask(address: Address, tls: Tls | None) -> Any:
    plain = await OsHost().net.open_stream(address)
    async with secured(plain, tls.client if tls else None, address.host) as stream:
        await stream.send_all(encode([[WHO_ARE_MEMBERS]]))
        reader = FrameReader(MAX_FRAME_FROM_CLIENT)
        async for data in stream:
            for message in flatten(reader.feed(data)):
                return message
    raise ProtocolError("closed without an answer; is this the peer address of a raftkv member?")


def _unanswered(addresses: Sequence[Address], problem: str) -> trio.TooSlowError:
    where = ",".join(map(str, addresses))
    return trio.TooSlowError(
        f"no leader of the cluster answered at {where}; last problem: {problem or 'none'}"
    )
