"""Limits of time and memory. `tests.hostile.bombs` tries the same at full size."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Any

import pytest
import trio
from trio.testing import MockClock, lockstep_stream_pair, wait_all_tasks_blocked

from k8slite.api.custom.shape import apply_schema_defaults
from k8slite.api.encoding import yaml_codec
from k8slite.api.selectors import parse_fields, parse_labels
from k8slite.api.status import ApiError
from k8slite.api.tables.json_path import VALUES_MAX, find
from k8slite.api.values.patterns import matches
from k8slite.apiserver.http import buffers
from k8slite.apiserver.http.connection import serve_connection
from k8slite.apiserver.http.connection_tracker import ConnectionTracker
from k8slite.apiserver.http.message import Request, Response
from k8slite.apiserver.strategies import strategy
from k8slite.apiserver.watchdog import Usage, watchdog
from k8slite.apiserver.watching import cache
from tests.k8slite.apiserver.support import Session, config_map, open_session, open_test_apiserver

MAPS = "/api/v1/namespaces/default/configmaps"
LONG = "a" * 1_000_000


@pytest.mark.parametrize(
    ("limits", "words"),
    [(Usage(0.1, 1 << 40), "0.1 s of CPU time"), (Usage(inf, 8 << 20), "8 MiB of memory")],
)
async def test_the_watchdog_ends_only_the_costly_request(
    limits: Usage, words: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def waste(*_: Any) -> list[bytes]:
        return [b"a" * (40 << 20) for _ in range(30) if sum(range(2_000_000))][:0]

    async with open_test_apiserver() as server, open_session(server) as session:
        with monkeypatch.context() as patch, watchdog(limits):
            patch.setattr(strategy, "validate_create", waste)
            status, answer = await session.call("POST", MAPS, config_map("a"))
        assert (status, answer["message"].endswith(words)) == (413, True)
        assert (await session.call("POST", MAPS, config_map("a")))[0] == 201


async def test_the_watchdog_leaves_other_code_alone() -> None:
    with watchdog(Usage(0, 0)):
        for _ in range(20):
            sum(range(1_000_000))


@pytest.mark.parametrize(
    ("attempt", "words"),
    [
        (lambda: yaml_codec.load(f"[&a {LONG}, *a, *a, *a]"), "excessive aliasing"),
        (lambda: apply_schema_defaults({"items": {"default": LONG}}, [None] * 4), "defaults of"),
        (lambda: matches("(a?){200}b", LONG), "too long for its pattern"),
        (lambda: parse_labels("a," * 200 + "a"), "at most 200 terms"),
        (lambda: parse_fields("a=b," * 201), "at most 200 terms"),
    ],
)
def test_small_input_cannot_ask_for_much(attempt: Callable[[], object], words: str) -> None:
    with pytest.raises((ApiError, ValueError), match=words):
        attempt()


def test_a_path_cannot_multiply_values() -> None:
    assert len(find([[[[[1]]]]], "[0,0,0,0,0,0,0,0,0,0]" * 5)) == VALUES_MAX


async def test_the_history_is_limited_by_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache, "HISTORY_BYTES_MAX", 2_500_000)
    async with open_test_apiserver() as server, open_session(server) as session:
        made = [await session.call("POST", MAPS, config_map(name, a=LONG)) for name in "abcd"]
        await server.core.watch_cache.wait_fresh()
        floor = server.core.watch_cache.raw_cache("", "configmaps").floor
        assert str(floor) == made[1][1]["metadata"]["resourceVersion"]


class Server:
    """Answers every request with a megabyte, over streams without buffers."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery, self._crowd = nursery, ConnectionTracker(10)
        nursery.start_soon(self._crowd.run)

    async def _answer(self, _: Request) -> Response:
        await self._crowd.downloads.wait_room()
        return Response(200, LONG.encode())

    async def send(self, text: str) -> trio.abc.Stream:
        ours, theirs = lockstep_stream_pair()
        self._nursery.start_soon(
            lambda: serve_connection(
                theirs, self._answer, tls=None, body_bytes_max=len(LONG), crowd=self._crowd
            )
        )
        await ours.send_all(text.encode())
        await wait_all_tasks_blocked()
        return ours


@pytest.fixture
def small(nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch) -> Server:
    monkeypatch.setattr(buffers, "BYTES_MAX", 1_500_000)
    return Server(nursery)


async def test_an_unfinished_upload_makes_room(small: Server, autojump_clock: MockClock) -> None:
    upload = f"POST / HTTP/1.1\r\nContent-Length: {len(LONG)}\r\n\r\n{LONG}"
    unfinished, whole = await small.send(upload[:-1]), await small.send(upload)
    assert await unfinished.receive_some(12) == b"HTTP/1.1 429"
    assert await whole.receive_some(12) == b"HTTP/1.1 200"


async def test_an_unread_response_makes_room(small: Server, autojump_clock: MockClock) -> None:
    first, second, third = [await small.send("GET / HTTP/1.1\r\n\r\n") for _ in range(3)]
    assert await second.receive_some(12) == await third.receive_some(12) == b"HTTP/1.1 200"
    assert sum([len(data) async for data in first]) < len(LONG)


async def test_too_many_headers(small: Server, autojump_clock: MockClock) -> None:
    stream = await small.send("GET / HTTP/1.1\r\n" + "".join(f"{n}: a\r\n" for n in range(300)))
    assert await stream.receive_some(12) == b"HTTP/1.1 431"


async def test_a_client_that_sends_before_it_reads_learns_that_its_body_is_too_large(
    session: Session,
) -> None:
    status, answer = await session.call("POST", "/api/v1/namespaces", b"x" * 20_000_000)
    assert (status, answer["reason"]) == (413, "RequestEntityTooLarge")
