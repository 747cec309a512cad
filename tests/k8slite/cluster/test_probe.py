"""The probe of an API server, on which `k8slite status` and waits for a healthy cluster rest."""

from __future__ import annotations

import trio

from k8slite.cluster.health.probe import probe
from k8slite.cluster.settings.spec import ClusterSpec
from raftkv.errors import NoLeader
from tests.k8slite.apiserver.support import config_map, open_session, open_test_apiserver


async def test_a_server_that_passes_its_probe_after_an_outage_accepts_writes(monkeypatch):
    """The probe can reach the store before the server's own periodic check does."""
    refused = trio.Event()

    async def refuse():
        if server.core.availability.problem:
            refused.set()
        raise NoLeader

    async with (
        open_test_apiserver(store_check_seconds=0.2, store_outage_seconds=0.2) as server,
        open_session(server) as session,
    ):
        with monkeypatch.context() as patch:
            patch.setattr(server.core.store, "current_revision", refuse)
            await refused.wait()
        assert (await probe(server, ClusterSpec()))["reads"]
        code, _ = await session.call(
            "POST", "/api/v1/namespaces/default/configmaps", config_map("a")
        )
        assert code == 201
