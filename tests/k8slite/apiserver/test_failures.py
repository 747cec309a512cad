"""Whatever fails while a request is served, the server goes on."""

from __future__ import annotations

import logging
from typing import Any, NoReturn

import pytest
import trio

from k8slite.api.kinds import CONFIG_MAPS
from k8slite.apiserver.loops import run_rounds
from k8slite.apiserver.server import Apiserver
from raftkv.errors import NoLeader, UnknownOutcome
from tests.k8slite.apiserver.support import Session, config_map, open_watch

MAPS = "/api/v1/namespaces/default/configmaps"
Records = list[logging.LogRecord]


def bug(*_: Any, **__: Any) -> NoReturn:
    raise KeyError("overlooked")


@pytest.mark.parametrize(("error", "status"), [(NoLeader(), 503), (UnknownOutcome(), 504)])
async def test_the_store_fails_while_a_collection_is_deleted(
    server: Apiserver,
    session: Session,
    monkeypatch: pytest.MonkeyPatch,
    error: Exception,
    status: int,
) -> None:
    """The deletions run in several tasks, so their errors arrive as a group."""

    async def commit(*_: Any) -> NoReturn:
        raise error

    for name in "ab":
        await session.call("POST", MAPS, config_map(name))
    with monkeypatch.context() as patch:
        patch.setattr(server.core.store, "commit", commit)
        assert (await session.call("DELETE", MAPS))[0] == status
    assert (await session.call("DELETE", MAPS))[0] == 200


async def test_an_event_that_cannot_be_encoded_ends_only_its_watch(
    server: Apiserver, session: Session, monkeypatch: pytest.MonkeyPatch, unforeseen: Records
) -> None:
    monkeypatch.setattr("k8slite.apiserver.request.negotiation.NegotiatedFormat._metadata", bug)
    metadata = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
    async with (
        open_watch(server, f"{MAPS}?watch=1", accept=metadata) as broken,
        open_watch(server, f"{MAPS}?watch=1") as other,
    ):
        await session.call("POST", MAPS, config_map("a"))
        assert await other.brief() == ("ADDED", "a")
        with pytest.raises(EOFError):
            await broken.next()
    assert (await session.call("GET", f"{MAPS}/a", accept=metadata))[0] == 500
    assert len(unforeseen) == 2
    unforeseen.clear()


async def test_another_round_follows_one_that_failed(
    server: Apiserver, session: Session, unforeseen: Records
) -> None:
    async def work() -> bool:
        if not unforeseen:
            await session.call("POST", MAPS, config_map("a"))
            bug()
        scope.cancel()
        return True

    with trio.CancelScope() as scope:
        await run_rounds(server.core, [CONFIG_MAPS], work)
    assert unforeseen.pop().getMessage() == "unforeseen in a round for configmaps"
