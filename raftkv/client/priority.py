"""Brings leadership back to a member whose priority is higher than the leader's.

The member asks for it like any client, so Raft and the protocol between members know no priorities.
Elections stay as they are: any member may win, and hands over when a better one is fit to lead.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable
from typing import Any, Final

import trio

from raftkv.base.host import Address, parse_address
from raftkv.client.client import KvClient
from raftkv.client.login import FORWARDED_TOKEN
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import KvError

log = logging.getLogger(__name__)

ROUNDS_MAX: Final = 64
"""The most rounds between two transfers. Writes wait during one, so each doubles the pause."""


async def claim_leadership(
    kv: KvClient,
    own_status: Callable[[], dict[str, Any]],
    round_seconds: float,
    own_token: Callable[[], str | None] = lambda: None,
    locate: Callable[[int], Address] | None = None,
) -> None:
    """Run until cancelled. A round takes an election timeout.

    `locate`: the address of a member for `kv`, if that is not its address for clients.
    """
    rounds, led = 1, 0
    while True:
        await trio.sleep(round_seconds)
        FORWARDED_TOKEN.set(own_token())
        led = led + 1 if own_status()["role"] == "leader" else 0
        if led >= ROUNDS_MAX:
            rounds = 1
        with trio.move_on_after((rounds + 2) * round_seconds):
            with contextlib.suppress(KvError, ValueError, *UNREACHABLE):
                if await _is_due(kv, own_status, rounds * round_seconds, locate):
                    log.info("asking for leadership priority=%d", own_status()["priority"])
                    rounds = min(2 * rounds, ROUNDS_MAX)
                    await kv.move_leader(own_status()["id"])


async def _is_due(
    kv: KvClient,
    own_status: Callable[[], dict[str, Any]],
    seconds: float,
    locate: Callable[[int], Address] | None,
) -> bool:
    """Whether this voter outranks the leader, and has kept up with it for `seconds`."""
    own = own_status()
    if own["role"] != "follower" or not own["leader"] or own["id"] not in own["members"]:
        return False
    address = locate(own["leader"]) if locate else parse_address(own["leader_address"])
    leader = await kv.status(address)
    if leader.get("priority", 0) >= own["priority"]:
        return False
    await trio.sleep(seconds)
    now = own_status()
    same = (now["term"], now["leader"]) == (own["term"], own["leader"])
    return same and bool(now["raft_applied"] >= leader["raft_commit"])
