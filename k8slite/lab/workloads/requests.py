"""Loads whose requests only succeed or fail: HTTP requests to a Service, and commands."""

from __future__ import annotations

import functools
import os
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from k8slite.lab.journal import JournalWriter, Op
from k8slite.lab.scenario.loads import CommandLoad, HttpLoad
from k8slite.lab.workloads.schedule import NOT_SENT, TIMEOUT, take_turn
from k8slite.lab.world import Connect, World
from raftkv.base.host import Address
from raftkv.base.http.client import Connection, ConnectionLost, encode_request

__all__ = ["RequestWorkload", "command_workload", "http_workload"]

CONNECTIONS_MAX: Final = 512
COMMANDS_MAX: Final = 16
GOOD_REQUESTS: Final = 10
"""So many in a row show that the proxies of the nodes know the Service."""
RETRY_SECONDS: Final = 0.2
ERROR_LENGTH_MAX: Final = 200
HEADERS: Final = (("User-Agent", "k8slite-chaos"), ("Connection", "close"))

Request = Callable[[], Awaitable[str]]
"""Sends one request. Returns why it failed, or "" if it did not."""


class RequestWorkload:
    """Sends requests, at most `concurrency` at a time. `trials` must succeed before the start."""

    def __init__(
        self,
        load: HttpLoad | CommandLoad,
        request: Request,
        journal: JournalWriter,
        *,
        concurrency: int,
        trials: int = 0,
    ) -> None:
        self.problem = TIMEOUT
        self._load, self._request, self._journal = load, request, journal
        self._slots = trio.Semaphore(concurrency)
        self._trials = trials

    async def prepare(self) -> None:
        good = 0
        while good < self._trials:
            error = TIMEOUT
            with trio.move_on_after(self._load.timeout):
                error = await self._request()
            good += 1
            if error:
                good, self.problem = 0, error
                await trio.sleep(RETRY_SECONDS)

    async def observe(self) -> None:
        """There is nothing to see besides the requests."""

    async def send(self, due: float) -> None:
        sent, error = due, NOT_SENT
        if await take_turn(self._slots, due + self._load.timeout):
            sent, error = trio.current_time(), TIMEOUT
            with trio.move_on_after(self._load.timeout):
                error = await self._request()
            self._slots.release()
        origin = self._journal.origin
        op = Op(due - origin, sent - origin, self._journal.now(), self._load.name, "request", "ok")
        if error:
            op = op._replace(outcome="unknown" if error == TIMEOUT else "fail", error=error)
        self._journal.write(op)

    async def finish(self) -> None:
        """These requests leave no state."""


async def _get(connect: Connect, request: bytes) -> str:
    try:
        stream = await connect()
    except OSError as error:
        return os.strerror(error.errno) if error.errno else str(error) or "no connection"
    connection = Connection(stream, Address("", 0))
    try:
        head = await connection.request(request)
        while await connection.receive():
            continue
    except ConnectionLost:
        return "connection lost"
    finally:
        await stream.aclose()  # plain TCP has nothing to flush, and closing it by force costs more
    return f"status {head.status}" if head.status >= 400 else ""


async def http_workload(load: HttpLoad, world: World, journal: JournalWriter) -> RequestWorkload:
    """Raises WorldError if there is no such Service."""
    address, _, port = load.service.partition(":")
    namespace, _, name = address.rpartition("/")
    namespace = namespace or "default"
    connect = await world.reach_service(namespace, name, port)
    request = encode_request("GET", load.path, f"{name}.{namespace}.svc", HEADERS, None)
    get = functools.partial(_get, connect, request)
    return RequestWorkload(load, get, journal, concurrency=CONNECTIONS_MAX, trials=GOOD_REQUESTS)


def command_workload(
    load: CommandLoad, world: World, journal: JournalWriter, directory: str
) -> RequestWorkload:
    """Starts the command in this directory."""

    async def run() -> str:
        result = await world.run_command(load.run, directory)
        last = result.output.strip().rpartition("\n")[2][:ERROR_LENGTH_MAX]
        return f"exit code {result.code}: {last}".removesuffix(": ") if result.code else ""

    return RequestWorkload(load, run, journal, concurrency=COMMANDS_MAX)
