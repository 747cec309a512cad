"""`raftkv member`: lists and changes the members.

Commands take members by name or id.
"""

from __future__ import annotations

import argparse
import os
from typing import Any

import trio

from raftkv.base.cli.parser import UsageError
from raftkv.cli.flags import address_of, hashed_id, member_id
from raftkv.cli.output import write, write_json, write_table
from raftkv.cli.requests import add_request
from raftkv.cli.status import add_command as add_status
from raftkv.client import KvClient
from raftkv.errors import KvError, MemberExists


def add_commands(commands: Any) -> None:
    add_status(commands)
    member = commands.add_parser(
        "member", help="list, add, move and remove members"
    ).add_subparsers(title="commands", metavar="COMMAND", required=True)
    listing = add_request(member, "list", "list the members", _list)
    listing.add_argument(
        "--serializable", action="store_true", help="read from any member; the list may be stale"
    )
    add = add_request(member, "add", "add a member, before it is started", _add)
    add.description = (
        "Add a member to the cluster, then start it with `raftkv serve --join`. It starts as a "
        "learner, without a vote, and becomes a voter by itself once it has caught up."
    )
    add.add_argument("name", metavar="NAME", help="a unique member name")
    add.add_argument("peer_address", metavar="HOST:PORT", help="the member's peer address")
    add.add_argument("--learner", action="store_true", help="stay a learner until promoted")
    update = add_request(member, "update", "change the peer address of a member", _update)
    update.add_argument("member", metavar="MEMBER", help="member name or ID")
    update.add_argument("peer_address", metavar="HOST:PORT", help="the member's new peer address")
    for name, what, function in (
        ("remove", "remove a member permanently; it then shuts down", _remove),
        ("promote", "promote a learner to a voter", _promote),
        ("move-leader", "make another member the leader", _move_leader),
    ):
        parser = add_request(member, name, what, function)
        parser.add_argument("member", metavar="MEMBER", help="member name or ID")


async def _list(kv: KvClient, arguments: argparse.Namespace) -> int:
    members = await kv.members(serializable=arguments.serializable)
    if arguments.output == "json":
        write_json(members)
        return 0
    rows = [
        (
            member["id"],
            member["name"] or "-",
            member["peer_address"] or "-",
            member["client_address"] or "-",
            "leader" if member["leader"] else "learner" if member["learner"] else "",
        )
        for member in members
    ]
    write_table(("ID", "NAME", "PEER ADDRESS", "CLIENT ADDRESS", ""), rows)
    return 0


async def _add(kv: KvClient, arguments: argparse.Namespace) -> int:
    address = address_of(arguments.peer_address, "the peer address")
    id_ = member_id(arguments.name)
    try:
        await kv.member_add(id_, arguments.name, str(address), learner=arguments.learner)
    except MemberExists:  # If it is the name or the address that is taken, this fails as well.
        id_ = hashed_id(os.urandom(16))
        await kv.member_add(id_, arguments.name, str(address), learner=arguments.learner)
    if arguments.output == "json":
        write_json({"id": id_, "name": arguments.name, "peer_address": str(address)})
        return 0
    endpoints = ",".join(map(str, kv.endpoints))
    cluster = (await kv.status())["cluster"]
    write(f"{arguments.name} is a member, id {id_}; start it with")
    write(
        f"  raftkv serve --name {arguments.name} --data-dir DIR --cluster {cluster} "
        f"--join {endpoints}"
    )
    return 0


async def _member_id(kv: KvClient, text: str) -> int:
    """The id of the member with this id or name. Raises UsageError."""
    members = await kv.members()
    for member in members:
        if text in (str(member["id"]), member["name"]):
            id_: int = member["id"]
            return id_
    known = ", ".join(f"{member['id']} ({member['name'] or '-'})" for member in members)
    raise UsageError(f"no member has the id or name {text!r}; there are {known}")


async def _remove(kv: KvClient, arguments: argparse.Namespace) -> int:
    await kv.member_remove(await _member_id(kv, arguments.member))
    return 0


async def _update(kv: KvClient, arguments: argparse.Namespace) -> int:
    address = str(address_of(arguments.peer_address, "the peer address"))
    id_ = await _member_id(kv, arguments.member)
    await kv.member_update(id_, address)
    if arguments.output == "json":
        write_json({"id": id_, "peer_address": address})
    else:
        write(f"{arguments.member} has the peer address {address}; restart it to listen there")
    return 0


async def _promote(kv: KvClient, arguments: argparse.Namespace) -> int:
    await kv.member_promote(await _member_id(kv, arguments.member))
    return 0


async def _move_leader(kv: KvClient, arguments: argparse.Namespace) -> int:
    """Begin the transfer, and wait until the member leads."""
    id_ = await _member_id(kv, arguments.member)
    await kv.move_leader(id_)
    leader = None
    # This ends before the command's own timeout, whose message would blame the endpoints.
    with trio.move_on_after(0.8 * (trio.current_effective_deadline() - trio.current_time())):
        while True:
            leader = next((each for each in await kv.members() if each["leader"]), None)
            if leader and leader["id"] == id_:
                return 0
            await kv.pause()
    if leader is None:
        raise trio.TooSlowError
    raise KvError(
        f"{arguments.member} has not taken over from {leader['name']}; `raftkv status` shows "
        "whether it is down or behind"
    )
