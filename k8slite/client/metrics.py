"""A component's metrics port, and the classes of `raftkv.base.prometheus` that it serves.

The server answers GET /metrics, /healthz, /livez and /readyz over plain HTTP, without
authentication.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from raftkv.base.host import Address, Host
from raftkv.base.http.server import ONE_REQUEST, Answer, Request, serve
from raftkv.base.nursery import open_background
from raftkv.base.process_metrics import process_text
from raftkv.base.prometheus import TEXT_TYPE, Counter, Gauge, Histogram, Metrics, Series

__all__ = ["TEXT_TYPE", "Counter", "Gauge", "Histogram", "Metrics", "Series", "open_metrics_server"]


@asynccontextmanager
async def open_metrics_server(
    host: Host, address: Address, metrics: Metrics
) -> AsyncIterator[Address]:
    """Serve the metrics; yields the address with the actual port. Raises OSError."""
    listener = await host.net.listen(address)
    try:
        async with open_background() as nursery:
            handler = partial(answer_metrics, metrics)
            nursery.start_soon(partial(serve, listener, handler, limits=ONE_REQUEST))
            yield listener.address
    finally:
        await listener.aclose()


async def answer_metrics(metrics: Metrics, request: Request) -> Answer:
    """Answer a request for the metrics or for a health check."""
    if request.method != "GET":
        return Answer(405, b"405 method not allowed\n")
    if request.path == "/metrics":
        return Answer(body=(metrics.text() + process_text()).encode(), content_type=TEXT_TYPE)
    if request.path in ("/healthz", "/livez", "/readyz"):
        return Answer(body=b"ok")
    return Answer(404, b"404 page not found\n")
