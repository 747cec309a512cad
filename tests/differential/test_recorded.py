"""Ours still gives the answers in which it agreed with a real kube-apiserver.

If a change is meant, run `python -m tests.differential --record NAME`.
"""

from __future__ import annotations

from contextlib import closing

import pytest
import trio

from k8slite.bench.servers import open_apiserver
from tests.differential.recorded import keyed, load
from tests.differential.requests import Request, by_kind
from tests.differential.server import Server
from tests.differential.stories import stories

pytestmark = pytest.mark.long

FRESH = Request("", "GET", "/api/v1/namespaces/default")
"""After a read, our server has seen all earlier writes."""


def replay(server: Server) -> list[str]:
    recorded, changed = load(), []
    for name, requests in (by_kind() | stories()).items():
        for key, request in keyed(requests):
            found = server.ask(FRESH if request.method == "WAIT" else request)
            expected = {*recorded[name].pop(key, found)}
            if found != expected:
                changed.append(f"{name}: {key}: lacks {expected - found}, has {found - expected}")
        assert not recorded[name], "these requests are no longer made"
    return changed


async def test_the_answers_are_those_of_kube_apiserver() -> None:
    async with open_apiserver(1) as cluster:
        with closing(Server(cluster.api)) as server:
            changed = await trio.to_thread.run_sync(replay, server)
    assert not changed, "\n".join(changed[:20])
