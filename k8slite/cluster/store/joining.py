"""Lets a new member of the store add itself.

The member does this, not the command that created it. So it joins whatever happens to that command,
also at a later start of the cluster.
"""

from __future__ import annotations

import logging
from typing import Final

import trio

from raftkv.base.host import Address, Host, Tls
from raftkv.client import open_client
from raftkv.errors import KvError
from raftkv.server import Server

log = logging.getLogger(__name__)

ATTEMPT_SECONDS: Final = 5.0
RETRY_SECONDS: Final = 0.2


async def join(server: Server, others: list[Address], host: Host, tls: Tls | None) -> None:
    """Ask the leader to add this member, retrying until it has joined.

    `others` holds the client addresses of the other members.

    It begins as a learner, and the leader promotes it when it has caught up.
    """
    status = server.status()
    if server.id in (*status["members"], *status["learners"]):
        return
    reported = ""
    async with open_client(others, host.net, tls=tls, rng=host.rng) as store:
        while True:
            with trio.move_on_after(ATTEMPT_SECONDS):
                try:
                    if all(member["id"] != server.id for member in await store.members()):
                        address = str(server.advertised_peer_address)
                        await store.member_add(server.id, server.config.name, address)
                    log.info("joined the store id=%d", server.id)
                    return
                except KvError as error:  # for example while another member joins
                    if str(error) != reported:
                        log.info("cannot join the store yet: %s", reported := str(error))
            await trio.sleep(RETRY_SECONDS)
