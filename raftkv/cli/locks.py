"""`raftkv lock` and `raftkv elect`: one holder at a time, with a revision as fencing token.

A command that runs under a lock gets the lock's key and revision in its environment. With these it
can check in a transaction that it still holds the lock. Otherwise it cannot be sure, as any process
may be paused for longer than the TTL of its lease.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import shutil
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import trio

from raftkv.base.cli.parser import UsageError, whole_units
from raftkv.base.nursery import open_background
from raftkv.cli.output import json_bytes, text, write, write_json
from raftkv.cli.requests import add_request
from raftkv.client import KeyValue, KvClient, prefix_end
from raftkv.client.election import Leadership, current_leader, open_candidacy
from raftkv.errors import AuthError, Compacted

LOST = 5
"""Exit code if the lease was lost, so that another process may hold the lock."""
INTERRUPTED = 130
KEEPER = (sys.executable, "-I", "-S", str(Path(__file__).with_name("lock_keeper.py")))

LOCK = """\
Wait for a lock, then print its key and revision and hold it until interrupted. With a command: run
that while holding the lock, and exit with its exit code.

  raftkv lock --ttl 30 NAME -- COMMAND ARGUMENT...

The command finds RAFTKV_LOCK_KEY and RAFTKV_LOCK_REVISION in its environment. Each holder has a
greater revision than the one before, so it can fence its writes to the store:

  raftkv txn --if "create $RAFTKV_LOCK_KEY = $RAFTKV_LOCK_REVISION" --then 'put KEY VALUE'

If the lock is lost, the command and all its child processes get SIGTERM, and SIGKILL a second
later. The exit code is then 5.
"""

ELECT = """\
Campaign in the election NAME. Once elected, print the key and revision, and stay leader until
interrupted. With --observe, print the leader each time it changes.
"""


def add_commands(commands: Any) -> None:
    lock = add_request(
        commands, "lock", "hold a lock, or run a command while holding it", _lock, endless=True
    )
    lock.description = LOCK
    lock.add_argument("name", metavar="NAME", help="the lock's name, used as a key prefix")
    lock.add_argument(
        "command",
        nargs=argparse.REMAINDER,
        metavar="-- COMMAND ...",
        help="run this while holding the lock",
    )
    elect = add_request(
        commands, "elect", "campaign in a leader election, or observe it", _elect, endless=True
    )
    elect.description = ELECT
    elect.add_argument("name", metavar="NAME", help="the election's name, used as a key prefix")
    elect.add_argument(
        "value",
        nargs="?",
        metavar="VALUE",
        help="the value to publish while this process is the leader",
    )
    elect.add_argument(
        "--observe", action="store_true", help="watch the leader without campaigning"
    )
    for parser in (lock, elect):
        parser.formatter_class = argparse.RawDescriptionHelpFormatter
        parser.add_argument(
            "--ttl",
            type=whole_units("s"),
            default=10,
            metavar="SECONDS",
            help="how long the lease outlives this process (default: 10)",
        )


async def _lock(kv: KvClient, arguments: argparse.Namespace) -> int:
    name = os.fsencode(arguments.name)

    command: list[str] = arguments.command
    if command[:1] == ["--"]:
        command = command[1:]
    elif command and command[0].startswith("-"):
        raise UsageError(f"{command[0]} must come before the lock's name")

    async def hold() -> int:
        async with _holding(kv, name, b"", arguments.ttl) as held:
            if command:
                return await _run_under(held, command)
            return await _hold(arguments, held)

    return await _until_interrupted(hold)


@contextlib.asynccontextmanager
async def _holding(kv: KvClient, name: bytes, value: bytes, ttl: int) -> AsyncIterator[Leadership]:
    """Win and hold an election. Leadership is also lost if its key is deleted."""
    async with open_candidacy(kv, name, value, ttl=ttl) as held, open_background() as nursery:
        nursery.start_soon(_notice_deletion, kv, held)
        yield held


async def _notice_deletion(kv: KvClient, held: Leadership) -> None:
    with contextlib.suppress(AuthError):  # Who cannot see the key cannot rely on it.
        while (found := await kv.range(held.key)).kvs:
            if found.kvs[0].create_revision != held.revision:
                break
            with contextlib.suppress(Compacted):
                async with kv.watch(held.key, start_revision=found.revision + 1) as watch:
                    await anext(watch)
    held.lease.lost.set()


async def _run_under(held: Leadership, command: list[str]) -> int:
    environment = {
        **os.environ,
        "RAFTKV_LOCK_KEY": os.fsdecode(held.key),
        "RAFTKV_LOCK_REVISION": str(held.revision),
    }
    if not shutil.which(command[0]):
        raise UsageError(f"{command[0]} cannot be run: there is no such executable file")

    async def end_when_lost() -> None:
        await held.lease.lost.wait()
        pipe.close()

    theirs, ours = os.pipe()
    with os.fdopen(theirs, "rb"), os.fdopen(ours, "wb", buffering=0) as pipe:
        keeper = await trio.lowlevel.open_process(
            [*KEEPER, str(theirs), *command], env=environment, pass_fds=[theirs]
        )
        try:
            async with open_background() as nursery:
                nursery.start_soon(end_when_lost)
                await keeper.wait()
        finally:
            if not pipe.closed:  # After an interruption, the lease still lasts for this long.
                pipe.write(b"%f" % (held.lease.ttl * 2 / 3))
            with trio.CancelScope(shield=True):
                code = await keeper.wait()
    if held.lease.may_have_ended():
        sys.stderr.write("raftkv: the lease was lost, and with it the lock\n")
        return LOST
    return code if code >= 0 else 128 - code


async def _elect(kv: KvClient, arguments: argparse.Namespace) -> int:
    name = os.fsencode(arguments.name)
    if arguments.observe:
        await _observe(kv, arguments, name)
    if arguments.value is None:
        raise UsageError("elect needs a VALUE to stand for election, or --observe")
    value = os.fsencode(arguments.value)

    async def lead() -> int:
        async with _holding(kv, name, value, arguments.ttl) as led:
            return await _hold(arguments, led)

    return await _until_interrupted(lead)


async def _observe(kv: KvClient, arguments: argparse.Namespace, name: bytes) -> None:
    """Print the leader at every change, until cancelled."""
    start = name + b"/"
    shown: bytes | None = b""
    while True:
        with contextlib.suppress(Compacted):
            async with kv.watch(start, prefix_end(start)) as watch:
                while True:
                    leader = await current_leader(kv, name)
                    if (key := leader.key if leader else None) != shown:
                        shown = key
                        _print_leader(arguments, leader)
                    await anext(watch)


def _print_leader(arguments: argparse.Namespace, leader: KeyValue | None) -> None:
    revision = leader.create_revision if leader else 0
    if arguments.output == "json":
        write_json({"leader": json_bytes(leader.value) if leader else None, "revision": revision})
    else:
        write(f"{revision}\t{text(leader.value)}" if leader else "no leader")
    sys.stdout.flush()


async def _hold(arguments: argparse.Namespace, held: Leadership) -> int:
    """Print the key and revision, then wait until the lease is lost."""
    if arguments.output == "json":
        write_json({"key": json_bytes(held.key), "revision": held.revision})
    else:
        write(f"{text(held.key)}\t{held.revision}")
    sys.stdout.flush()
    await held.lease.lost.wait()
    sys.stderr.write("raftkv: the lease was lost, and with it the lock or the leadership\n")
    return LOST


async def _until_interrupted(hold: Callable[[], Awaitable[int]]) -> int:
    """Run `hold` until it ends or a signal arrives, which releases the lock."""
    code = INTERRUPTED

    async def run() -> None:
        nonlocal code
        code = await hold()
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
            nursery.start_soon(run)
            async for _ in signals:
                nursery.cancel_scope.cancel()
    return code
