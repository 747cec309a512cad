"""Asks every member of a cluster for its status or its data, instead of trusting the leader."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple, TypeVar

import trio

from raftkv.bench.processes import BenchFailed, Running
from raftkv.bench.stores.clients import FAILED, Client, MemberStatus, Stored, open_cluster_client
from raftkv.client import prefix_end

RETRY_SECONDS: Final = 0.05
TIMEOUT_SECONDS: Final = 60.0
ANSWER_SECONDS: Final = 5.0
"""Enough for a TLS handshake and `QUESTIONS` requests at a round trip of 600 ms."""
QUESTIONS: Final = 4

T = TypeVar("T")


class Answer(NamedTuple):
    status: MemberStatus
    round_trip_ms: float


async def survey(running: Running) -> dict[int, Answer]:
    """Return the status of each member that answers, and the load's round trip to it."""
    answers: dict[int, Answer] = {}

    async def ask(client: Client, member: int) -> None:
        fastest = math.inf
        with trio.move_on_after(ANSWER_SECONDS), contextlib.suppress(*FAILED):
            await client.status(member)  # The first request also connects.
            for _ in range(QUESTIONS - 1):
                began = trio.current_time()
                status = await client.status(member)
                fastest = min(fastest, trio.current_time() - began)
                answers[member] = Answer(status, round(1000 * fastest, 2))

    async with open_cluster_client(running) as client, trio.open_nursery() as nursery:
        for member in range(len(running.endpoints)):
            nursery.start_soon(ask, client, member)
    return answers


async def settled_leader(running: Running, client: Client) -> int:
    """Wait until all members are connected and up to date, and one leads. Returns its number."""
    members = range(len(running.endpoints))
    revision = 0
    while True:
        statuses = [await retry(running, client.status, member) for member in members]
        revision = revision or max(each.revision for each in statuses)
        leaders = [member for member in members if statuses[member].is_leader]
        if len(leaders) == 1 and all(s.is_connected and s.revision >= revision for s in statuses):
            return leaders[0]
        await trio.sleep(RETRY_SECONDS)


async def read_members(
    running: Running, client: Client, prefix: bytes
) -> list[dict[bytes, Stored]]:
    """Read each member's own copy of the keys, once all have caught up. Raises BenchFailed."""
    copies: list[dict[bytes, Stored]] = [{} for _ in running.endpoints]
    with trio.move_on_after(TIMEOUT_SECONDS) as patience:
        await settled_leader(running, client)
        for member, copy in enumerate(copies):
            start = prefix
            while page := await retry(running, client.page, member, start, prefix_end(prefix)):
                copy |= page
                start = max(page) + b"\0"
                patience.relative_deadline = TIMEOUT_SECONDS
        return copies
    raise BenchFailed(
        f"cannot check {running.store} for lost writes: a member did not catch up or answer "
        f"within {TIMEOUT_SECONDS:g} s"
    )


async def retry(running: Running, request: Callable[..., Awaitable[T]], *arguments: object) -> T:
    """Repeat a request until it succeeds. Raises BenchFailed if a member ends."""
    while True:
        running.check()
        with contextlib.suppress(*FAILED):
            return await request(*arguments)
        await trio.sleep(RETRY_SECONDS)
