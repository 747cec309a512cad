"""Connects to an existing raftkv or etcd cluster, and deletes the load's keys afterwards."""

from __future__ import annotations

import contextlib
import secrets
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Final

import trio

from raftkv.base.host import parse_address
from raftkv.base.linux.host import TcpNet
from raftkv.bench.processes import BenchFailed, Running, TlsFiles
from raftkv.bench.stores.filling import exchange
from raftkv.client import connect
from raftkv.client.selection import UNREACHABLE
from raftkv.errors import AuthNotEnabled, KvError
from raftkv.wire.protocol import VERSION

GREETING_SECONDS: Final = 3.0
LOGIN_SECONDS: Final = 10.0
CLEANING_SECONDS: Final = 30.0


def endpoints_of(text: str) -> list[str]:
    """Parse comma-separated addresses or URLs into `HOST:PORT` strings. Raises ValueError."""
    parts = (part.strip().rpartition("://")[2].rstrip("/") for part in text.strip(", ").split(","))
    return [str(parse_address(part)) for part in parts]


@contextlib.asynccontextmanager
async def open_remote(
    endpoints: Sequence[str],
    protocol: str,
    tls: TlsFiles | None,
    user: str | None = None,
    password: str = "",
) -> AsyncIterator[Running]:
    """Use a running cluster during the block, and then delete the load's keys.

    `protocol`: raftkv, etcd, or auto. Raises BenchFailed.
    """
    running = Running("etcd", list(endpoints), [], [], Path(), tls=tls)
    running.prefix = f"raftkv-bench-{secrets.token_hex(4)}/"
    if protocol != "etcd":
        problems = await _problems_with_raftkv(running)
        if not problems:
            running.store = "raftkv"
        elif protocol == "raftkv":
            raise BenchFailed(f"no member of raftkv answers at {'; '.join(problems)}")
    if user:
        running.token = await _log_in(running, user, password)
    await _clean(running, 2 * GREETING_SECONDS)  # It shows that writes work.
    try:
        yield running
    finally:
        with trio.CancelScope(shield=True):
            try:
                if user:  # A JWT may have expired meanwhile.
                    running.token = await _log_in(running, user, password)
                await _clean(running, CLEANING_SECONDS)
            except BenchFailed as error:
                sys.stderr.write(f"warning: delete the keys below {running.prefix}: {error}\n")


async def _problems_with_raftkv(running: Running) -> list[str]:
    """Try raftkv's protocol on each endpoint. Returns the errors, or none if one responds."""
    problems = []
    async with connect(*running.endpoints, tls=running.contexts()) as kv:
        for address in running.addresses:
            try:
                with trio.fail_after(GREETING_SECONDS):
                    await kv.ask_member(address, ("hello", VERSION))
            except (*UNREACHABLE, KvError) as error:
                problems.append(f"{address}: {str(error) or 'no answer in time'}")
            else:
                return []
    return problems


async def _log_in(running: Running, user: str, password: str) -> str:
    """Log in and return a token, which is empty if the store has no users. Raises BenchFailed."""
    try:
        with trio.fail_after(LOGIN_SECONDS):
            if running.store != "raftkv":
                return await _log_in_to_etcd(running, user, password)
            async with connect(*running.endpoints, tls=running.contexts()) as kv:
                return str((await kv.read(("authenticate", user, password)))[0])
    except (KvError, trio.TooSlowError) as error:
        if str(error) == AuthNotEnabled.text:
            return ""
        where = ", ".join(running.endpoints)
        why = str(error) or "no leader answers"
        raise BenchFailed(f"{user} cannot log in at {where}: {why}") from None


async def _log_in_to_etcd(running: Running, user: str, password: str) -> str:
    # Imported here, as protobuf takes time.
    from raftkv.base.grpc.channel import open_channel, tcp
    from raftkv.base.grpc.etcd_messages import MESSAGES
    from raftkv.base.grpc.protocol import Method
    from raftkv.base.grpc.status import GrpcError

    method = Method("/etcdserverpb.Auth/Authenticate", MESSAGES["AuthenticateResponse"])
    request = MESSAGES["AuthenticateRequest"](name=user, password=password)
    tls = running.contexts()
    async with open_channel(tcp(TcpNet(), running.addresses[0], tls and tls.client)) as channel:
        try:
            return str((await channel.unary(method, request)).token)
        except GrpcError as error:
            raise KvError(error.message) from None


async def _clean(running: Running, seconds: float) -> None:
    with trio.move_on_after(seconds):
        return await exchange(running, [("clear", running.prefix.encode(), b"")])
    raise BenchFailed(
        f"no leader answers at {', '.join(running.endpoints)}; with --endpoints of raftkv, name "
        "all members, and for TLS give --tls-ca, --tls-cert and --tls-key"
    )
