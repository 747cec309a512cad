"""Serves etcd's API beside a member's own protocol, for `etcdctl` and other clients of etcd.

No component uses it, and its modules take 10 MB. So they are imported at the first connection.
"""

from __future__ import annotations

import importlib
import logging
import socket
from typing import TYPE_CHECKING

import trio

from k8slite.cluster.settings.ports import ETCD_HOST
from raftkv.base.host import Address, Host
from raftkv.base.linux.host import TcpListener

if TYPE_CHECKING:
    from raftkv.server import Server

log = logging.getLogger(__name__)


def etcd_address(client_address: Address) -> Address:
    return Address(ETCD_HOST, client_address.port)


async def serve_etcd(server: Server, host: Host) -> None:
    """Serve until cancelled. If that is impossible, log why: the cluster works without it."""
    config = server.config
    address = etcd_address(config.client_address)
    try:
        with socket.create_server(address) as sock:
            await trio.lowlevel.wait_readable(sock)
            # In the event loop, the import could delay heartbeats long enough for an election.
            etcd = await trio.to_thread.run_sync(importlib.import_module, "raftkv.etcd")
            async with etcd.open_front(
                server,
                address,
                host,
                tls=config.tls,
                peers_secure=True,
                cluster=config.cluster,
                election_seconds=config.election_seconds,
                listener=TcpListener(trio.socket.from_stdlib_socket(sock.dup())),
                on_demand=True,
            ):
                await trio.sleep_forever()
    except OSError as error:
        log.warning("cannot serve etcd's API at %s: %s", address, error)
