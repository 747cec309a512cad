"""Finds out whether the NOSPACE alarm is active. The leader keeps it (`raftkv.server.quota`)."""

from __future__ import annotations

import contextlib
from typing import Any, Final

import trio

from raftkv.client.login import FORWARDED_TOKEN
from raftkv.errors import KvError
from raftkv.etcd.member import Member
from raftkv.wire.protocol import MAX_REQUEST_BYTES

NEAR_BYTES: Final = 4 * MAX_REQUEST_BYTES
"""With more room than this no write is refused, so health checks need not ask the leader."""


async def is_out_of_space(member: Member, status: dict[str, Any]) -> bool:
    """Whether writes that grow the store are refused. `status` is that of this member."""
    is_near = status["quota"] - status["db_size"] <= NEAR_BYTES
    if status["no_space"] or not is_near or status["leader"] in (0, status["id"]):
        return bool(status["no_space"])
    caller = FORWARDED_TOKEN.set(member.local.forwarding.own_token())  # Probes have no user.
    try:
        with trio.move_on_after(member.election_seconds), contextlib.suppress(KvError):
            (leader,) = await member.client.read(("status",))
            return bool(leader.get("no_space"))  # Releases up to 1.7 keep no alarm.
    finally:
        FORWARDED_TOKEN.reset(caller)
    return False


def alarm_owner(status: dict[str, Any]) -> int:
    """Return the member ID under which every member lists the alarm: that of the leader."""
    owner: int = status["leader"] or status["id"]
    return owner
