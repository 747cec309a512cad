from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from k8slite.apiserver import Apiserver
from tests.k8slite.apiserver import support
from tests.k8slite.apiserver.hooks import Hooks, serve_hooks
from tests.k8slite.apiserver.support import Session, open_session, open_test_apiserver


@pytest.fixture(autouse=True)
def protocol(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Switches the helpers in `support` to HTTP/2 for one variant of `both_protocols`."""
    monkeypatch.setattr(support, "HTTP2", getattr(request, "param", "") == "http2")


@pytest.fixture
async def server() -> AsyncIterator[Apiserver]:
    async with open_test_apiserver() as running:
        yield running


@pytest.fixture
async def session(server: Apiserver) -> AsyncIterator[Session]:
    async with open_session(server) as opened:
        yield opened


@pytest.fixture
async def hooks(tmp_path: Path) -> AsyncIterator[Hooks]:
    async with serve_hooks(tmp_path) as running:
        yield running
