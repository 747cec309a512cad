"""A store client that depends on one member, as kubeadm's API server depends on its local etcd.

It follows etcd's Go client: requests wait for a connection and for a leader, reads are retried, and
writes are not.

The member passes the requests on to the leader (`k8slite/cluster/store/relay.py`).
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import trio

from raftkv.base.host import Address, Host, Listener, Net, Tls
from raftkv.base.nursery import open_background
from raftkv.client.client import KvClient
from raftkv.client.connection import ConnectionLost, NotSent
from raftkv.client.watch import Watch
from raftkv.errors import Compacted, KvError, NoLeader, NotApplied, NotCapable, Timeout
from raftkv.wire.protocol import WRITES, error_of, is_error

RELAY: Final = "relay"
"""An operation whose arguments are whether a request is a write, and that request."""
SILENCE_SECONDS: Final = 40.0
"""kube-apiserver pings etcd after 30 s of silence, and gives the connection up 10 s later."""
CONNECT_SECONDS: Final = 20.0
BACKOFF_SECONDS, BACKOFF_SECONDS_MAX = 1.0, 120.0
BACKOFF_FACTOR, BACKOFF_JITTER = 1.6, 0.2
"""These are the fixed values of kube-apiserver and gRPC, which this client imitates."""
CONNECTION_LOST: Final = "rpc error: code = Unavailable desc = error reading from server: EOF"


@asynccontextmanager
async def open_local_client(
    member: Address, tls: Tls | None, host: Host
) -> AsyncIterator[KvClient]:
    async with open_background() as nursery:
        yield _LocalClient(
            [member],
            _BackoffNet(host.net, host.rng),
            tls,
            host.rng,
            nursery,
            quiet_seconds=SILENCE_SECONDS / 3,  # a connection lasts for three quiet periods
            silence_seconds=SILENCE_SECONDS,
            connect_seconds=CONNECT_SECONDS,
        )


class _LeaderWatch(Watch):
    def bookmarked(self, revision: int) -> None:
        """Ignore bookmarks, which etcd does not send."""

    def canceled(self, error: KvError) -> None:
        """End the watch if the member has no leader, so that the watch cache is rebuilt.

        kube-apiserver does the same, which makes all its watchers list again.
        """
        super().canceled(Compacted(str(error)) if isinstance(error, NoLeader) else error)


class _LocalClient(KvClient):
    _watch_type = _LeaderWatch

    async def read(self, request: tuple[Any, ...], *, near: bool = False) -> Any:
        while True:
            with suppress(ConnectionLost, NotApplied, Timeout):
                return await self._relay(request)
            await self.pause()

    async def write(self, request: tuple[Any, ...]) -> Any:
        try:
            return await self._relay(request)
        except ConnectionLost as error:
            raise Timeout(CONNECTION_LOST) from error

    async def _relay(self, request: tuple[Any, ...]) -> Any:
        while True:
            connection = await self.near_connection(is_binding=True)
            # None of these was proposed. NotCapable: a member listens before its relay is open.
            with suppress(NotSent, NoLeader, NotCapable):
                result = await self.call(connection, (RELAY, request[0] in WRITES, *request))
                if is_error(result):
                    raise error_of(result)
                return result
            await self.pause()


class _BackoffNet:
    """Reconnects with gRPC's back-off, so a server notices late that its member is back."""

    def __init__(self, net: Net, rng: random.Random) -> None:
        self._net, self._rng = net, rng
        self._delay = BACKOFF_SECONDS
        self._next_at = trio.current_time()

    async def open_stream(self, address: Address) -> trio.abc.Stream:
        await trio.sleep_until(self._next_at)
        try:
            stream = await self._net.open_stream(address)
        except OSError:
            jitter = self._rng.uniform(1 - BACKOFF_JITTER, 1 + BACKOFF_JITTER)
            self._next_at = trio.current_time() + jitter * self._delay
            self._delay = min(BACKOFF_FACTOR * self._delay, BACKOFF_SECONDS_MAX)
            raise
        self._delay = BACKOFF_SECONDS
        return stream

    async def listen(self, address: Address) -> Listener:
        return await self._net.listen(address)
