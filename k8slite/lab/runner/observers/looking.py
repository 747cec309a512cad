"""Probes a condition: the state of objects, an HTTP probe, or a command."""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple
from urllib.parse import urlsplit

import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, NAMESPACES
from k8slite.api.status import ApiError
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import duration_text, unknown
from k8slite.lab.checkers.conditions.command import CommandProbe
from k8slite.lab.checkers.conditions.condition import NO_ANSWER, Condition
from k8slite.lab.checkers.conditions.http import HttpProbe
from k8slite.lab.checkers.conditions.object_state import ObjectState, state_of
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.journal.secrets.foreign import redacted
from k8slite.lab.objects.client import kind_named
from k8slite.lab.objects.requests import is_transient
from k8slite.lab.world import World, WorldError
from raftkv.base.host import Address
from raftkv.base.http.client import Connection, ConnectionLost, encode_request

BODY_BYTES_MAX: Final = 4 * 1024 * 1024
OUTPUT_LINES: Final = 10
RETRY_SECONDS: Final = 0.2
HEADERS: Final = (("User-Agent", "k8slite-chaos"), ("Connection", "close"))


class Look(NamedTuple):
    """The result of probing a condition. `seen` has a summary line, followed by details."""

    ok: bool
    seen: str


async def look(condition: Condition, world: World, directory: str = ".") -> Look:
    """Look at a condition. Commands run in `directory`."""
    async with world.open_api(1) as client:
        found = await look_with(client, condition, world, directory)
    return found or Look(False, "the API does not answer")


async def look_with(
    client: Client, condition: Condition, world: World, directory: str
) -> Look | None:
    """Like `look`, but return None if the API is unreachable, as the state is then unknown."""
    with trio.move_on_after(condition.timeout):
        try:
            if isinstance(condition, ObjectState):
                return await _objects(client, condition)
            if isinstance(condition, HttpProbe):
                return await _http(world, condition)
            assert isinstance(condition, CommandProbe)
            return await _command(world, condition, directory)
        except WorldError as error:
            return Look(False, str(error))
    if isinstance(condition, ObjectState):
        return None
    return _failed(f"{NO_ANSWER} within {duration_text(condition.timeout)}", Failure.TIMEOUT)


def _failed(seen: str, failure: Failure, status: int | None = None) -> Look:
    return Look(False, error_text(seen, Reply(failure, status)))


async def _objects(client: Client, wanted: ObjectState) -> Look:
    word, _, name = wanted.ref.partition("/")
    while True:
        try:
            kind = await kind_named(client, word)
            if kind is None:
                return Look(False, f"the cluster has no kind {word}")
            found = await client.list(
                kind,
                wanted.namespace if kind.namespaced else None,
                labels=wanted.selector,
                fields=f"metadata.name={name}" if name else "",
            )
            return Look(*state_of(wanted, found.items))
        except REQUEST_ERRORS as error:
            if isinstance(error, ApiError) and not is_transient(error):
                return Look(False, redacted(error.message))
        await trio.sleep(RETRY_SECONDS)


async def why_impossible(client: Client, wanted: ObjectState) -> tuple[str, str] | None:
    """The option that names a kind or namespace which the cluster lacks, and a message."""
    word = wanted.ref.partition("/")[0]
    kind = await kind_named(client, word)
    if kind is None:
        return "ref", unknown("kind", word, [each.plural for each in KIND.values()])
    names = [meta.name(each) for each in (await client.list(NAMESPACES)).items]
    if kind.namespaced and wanted.namespace not in names:
        return "namespace", unknown("namespace", wanted.namespace, names)
    return None


async def _http(world: World, probe: HttpProbe) -> Look:
    try:
        connect, host, path = await _way_to(world, probe)
        status, body = await _get(await connect(), encode_request("GET", path, host, HEADERS, None))
    except OSError as error:
        failure = Failure.REFUSED if isinstance(error, ConnectionRefusedError) else Failure.OTHER
        return _failed(error.strerror or str(error) or "no connection", failure)
    except ConnectionLost as error:
        cause = error.__cause__ and error.__cause__.__cause__
        if isinstance(cause, ssl.SSLError):
            return _failed(str(cause), Failure.TLS)
        return _failed("connection lost", Failure.LOST)
    text = body.decode(errors="replace")
    if not (200 <= status < 400 if probe.status is None else status == probe.status):
        return _failed(f"status {status}\n{redacted(text[:200])}", Failure.STATUS, status)
    if probe.contains not in text:
        return Look(False, f"the body lacks {probe.contains!r}\n{redacted(text[:200])}")
    return Look(True, f"status {status}")


async def _way_to(
    world: World, probe: HttpProbe
) -> tuple[Callable[[], Awaitable[trio.abc.Stream]], str, str]:
    """Resolve an HTTP probe to a connect function, a Host header and a path."""
    if probe.service:
        address, _, port = probe.service.partition(":")
        namespace, _, name = address.rpartition("/")
        namespace = namespace or "default"
        return (
            await world.reach_service(namespace, name, port),
            f"{name}.{namespace}.svc",
            probe.path,
        )
    url = urlsplit(probe.url)
    secure, host = url.scheme == "https", url.hostname or ""

    async def connect() -> trio.abc.Stream:
        stream = await world.host.net.open_stream(
            Address(host, url.port or (443 if secure else 80))
        )
        if not secure:
            return stream
        context = ssl.create_default_context()
        return trio.SSLStream(stream, context, server_hostname=host, https_compatible=True)

    return connect, url.netloc, (url.path or "/") + (f"?{url.query}" if url.query else "")


async def _get(stream: trio.abc.Stream, request: bytes) -> tuple[int, bytes]:
    connection = Connection(stream, Address("", 0))
    body = bytearray()
    try:
        head = await connection.request(request)
        while len(body) < BODY_BYTES_MAX and (chunk := await connection.receive()):
            body += chunk
    finally:
        await connection.aclose()
    return head.status, bytes(body)


async def _command(world: World, probe: CommandProbe, directory: str) -> Look:
    result = await world.run_command(probe.run, directory)
    output = redacted("\n".join(result.output.strip().splitlines()[-OUTPUT_LINES:]))
    if result.code != probe.exit_code:
        return Look(False, f"exit code {result.code}, not {probe.exit_code}\n{output}")
    if probe.contains not in result.output:
        return Look(False, f"its output lacks {probe.contains!r}\n{output}")
    return Look(True, f"exit code {result.code}")
