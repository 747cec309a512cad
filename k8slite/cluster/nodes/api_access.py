"""Serves the API at port 6443 of kind's control-plane nodes, where network add-ons look for it."""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

import trio

from k8slite.client.sockets import connect
from k8slite.cluster.components.context import Context
from k8slite.cluster.settings.endpoint import API_PORT
from k8slite.proxy.modes.userspace.relay import TcpRelay
from k8slite.proxy.table import Endpoint
from raftkv.base.nursery import open_background


@asynccontextmanager
async def open_api_port(context: Context, plane: int) -> AsyncIterator[None]:
    """Relay the node's port to one API server, so that it fails with either. Raises OSError."""
    listener = trio.socket.from_stdlib_socket(socket.create_server(("", API_PORT)))
    relay = TcpRelay(listener, partial(connect, socket.socket))
    relay.balancer.set([Endpoint(*context.place.apiserver_for_nodes(plane))], 0)
    async with open_background() as nursery:
        nursery.start_soon(relay.run, nursery)
        yield
