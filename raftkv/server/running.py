"""Runs a member: reads its log, binds its listeners and starts its tasks.

Owns: the nursery of all tasks of the member. When the context manager is entered, the log has been
read, the listeners are bound and the replica runs; there may be no leader yet. Leaving it stops
everything. Nothing needs saving then, since everything acknowledged is durable.

A storage error or a broken invariant in any task stops all of them and is raised here
(StorageFailed, WalDamaged and others).
"""

from __future__ import annotations

import contextlib
import logging
import zlib
from collections.abc import AsyncIterator

import trio

from raftkv.base.host import Disk, Host
from raftkv.errors import (
    StorageFailed,
)
from raftkv.server.config import ServerConfig
from raftkv.server.contradictions import refuse_other_members
from raftkv.server.failure import ended_by
from raftkv.server.integrity import require_log
from raftkv.server.main import Server
from raftkv.server.slow_disk import log_disk
from raftkv.storage.locking import exclusively
from raftkv.storage.replay import Identity
from raftkv.storage.wal import Wal

log = logging.getLogger(__name__)


@contextlib.asynccontextmanager
async def open_server(config: ServerConfig, host: Host) -> AsyncIterator[Server]:
    """Run a member until the block is left.

    Raises OSError (an address), WalDamaged, SnapshotDamaged, Corrupt, WrongCluster (the data
    directory). Also raises StorageFailed, DataLost and MemberRemoved, which can happen at any time.
    """
    try:
        disk = host.disk(config.data_dir)
    except OSError as error:
        raise StorageFailed(f"{config.data_dir} cannot be used: {error.strerror}") from error
    with exclusively(disk):
        async with _open_member(config, host, disk) as server:
            yield server


@contextlib.asynccontextmanager
async def _open_member(config: ServerConfig, host: Host, disk: Disk) -> AsyncIterator[Server]:
    identity = Identity(
        zlib.crc32(config.cluster.encode()), config.id, host.rng.getrandbits(62) | 1
    )
    if config.must_exist:
        require_log(disk)
    config.step_back(True)
    wal, recovered = await Wal.open(log_disk(disk, config), identity)
    for warning in recovered.warnings:
        log.warning("%s", warning)
    try:
        refuse_other_members(config, recovered)
        server = Server(config, host, wal, recovered)
        del recovered  # or its snapshot and entries would stay for as long as the member runs
        if server.is_removed(config.id):
            raise server.removed_error()
        try:
            async with trio.open_nursery() as nursery:
                await server.start(nursery)
                log.info(
                    "member id=%d serves clients at %s, peers at %s",
                    config.id,
                    server.client_address,
                    server.peer_address if server.listens_for_peers else "-",
                )
                config.step_back(False)
                yield server
                nursery.cancel_scope.cancel()
        except BaseExceptionGroup as group:
            raise ended_by(group) from None
    finally:
        wal.close()
