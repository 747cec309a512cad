"""Makes the proxies keep routing to pods that have left their Services."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.helpers.propagation import ENDPOINTS_DELAY, PROXY_DELAY, annotation_value
from k8slite.api.kinds import NODES
from k8slite.client.client import Client
from k8slite.lab.objects.draining import restore_nodes

NOTICE_SECONDS: Final = 0.5
"""The head start of the proxies' watch of their Node over their watch of EndpointSlices."""


@contextlib.asynccontextmanager
async def delayed_propagation(
    client: Client, seconds: float, until: float, *, at_source: bool = False
) -> AsyncIterator[None]:
    """Delay endpoint removals during the block, and at most `until` that Unix time.

    With `at_source`, the endpoints themselves change late, instead of the nodes' rules.
    Raises the errors of requests.
    """
    if not seconds:
        yield
        return
    nodes = [meta.name(node) for node in (await client.list(NODES)).items]
    annotation = ENDPOINTS_DELAY if at_source else PROXY_DELAY
    patch = {"metadata": {"annotations": {annotation: annotation_value(seconds, until)}}}
    try:
        for node in nodes:
            await client.patch(NODES, node, None, patch)
        await trio.sleep(NOTICE_SECONDS)
        yield
        await trio.sleep(seconds)  # the last pod may still get requests
    finally:
        await restore_nodes(nodes, {"metadata": {"annotations": {annotation: None}}}, client)
