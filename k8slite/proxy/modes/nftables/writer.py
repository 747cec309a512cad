"""Implements Services by nftables, in the current network namespace.

Each address family has one table. The first sync replaces it, later ones write only changes, each
in one transaction. The kernel is accessed over netlink, without `nft`.
"""

from __future__ import annotations

import errno
import logging
import os
import socket
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from struct import unpack_from
from typing import Final

import trio

from k8slite.proxy.modes.nftables import wire
from k8slite.proxy.modes.nftables.rules import (
    TABLE,
    InvalidRange,
    Items,
    RulesetBuilder,
    changes,
    foundation,
)
from k8slite.proxy.modes.nftables.wire import FAMILIES, Message
from k8slite.proxy.table import Table, by_family
from k8slite.proxy.writer import WriteFailed

log = logging.getLogger(__name__)

NETFILTER: Final = 12
ERROR: Final = 2
SO_SNDBUFFORCE: Final = 32
ROOM_BYTES: Final = 1 << 16
Enter = Callable[[], AbstractContextManager[None]]


class NftablesWriter:
    """Implements Services with nftables rules. It must be closed after use.

    `cluster_cidr` gives the pods' ranges, one for each IP family to serve, like kube-proxy's flag.
    `enter` leads into a namespace, for tests.
    """

    def __init__(self, cluster_cidr: str, *, enter: Enter = nullcontext) -> None:
        self._enter = enter
        self._builders = {
            family: RulesetBuilder(cidr, family) for family, cidr in by_family(cluster_cidr).items()
        }
        self._written: dict[str, Items] | None = None
        # Reused, since closing such a socket waits until deleted rules are out of use, about 15 ms.
        self._kernel: socket.socket | None = None

    async def sync(self, table: Table) -> list[str]:
        """Write the rules for the table in one atomic transaction."""
        written, self._written = self._written, None  # unknown in case this fails
        wanted = {}
        messages: list[Message] = []
        for name, builder in self._builders.items():
            family = FAMILIES[name]
            try:
                wanted[name] = builder.build(table)
            except InvalidRange as error:
                raise WriteFailed(str(error)) from error
            if written is None:
                messages += foundation(family)
                messages += changes(family, {}, wanted[name])
            else:
                messages += changes(family, written[name], wanted[name], builder.touched)
        await self._send(messages)
        self._written = wanted
        return []

    async def check(self) -> None:
        """Check that the rules still exist, by testing only the entry chain."""
        if self._written is None:
            return
        if not all(self._is_there(FAMILIES[name]) for name in self._builders):
            log.warning("rules are gone, writing them again")
            self._written = None

    async def cleanup(self) -> None:
        """Remove our tables, including those of earlier runs."""
        self._written = None
        for name, family in FAMILIES.items():
            table = wire.Table(family, TABLE)
            try:
                await self._send([table.add(), table.delete()])
            except WriteFailed:
                if name in self._builders:
                    raise  # else the kernel may not support it at all
        self.close()

    @property
    def is_written(self) -> bool:
        """Whether all rules exist, as far as is known."""
        return self._written is not None

    async def _send(self, messages: Sequence[Message]) -> None:
        """Send one transaction. Raises WriteFailed, with no changes, if it is rejected."""
        if not messages:
            return
        packed = wire.batch(messages)
        if self._kernel is None:
            self._kernel = self._open()
        kernel = self._kernel
        try:
            _make_room(kernel, len(packed))
            # The call returns when everything is done, which can take long.
            if len(packed) > ROOM_BYTES:
                await trio.to_thread.run_sync(kernel.send, packed)
            else:
                kernel.send(packed)
            _check(kernel, messages)
        except OSError as error:
            self.close()
            raise WriteFailed(f"nftables: {os.strerror(error.errno or 0)}") from error
        log.debug("rules written bytes=%d", len(packed))

    def close(self) -> None:
        """Close the socket. The rules remain."""
        if self._kernel is not None:
            self._kernel.close()
            self._kernel = None

    def _open(self) -> socket.socket:
        """Open a netfilter netlink socket. Raises WriteFailed."""
        try:
            with self._enter():
                return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETFILTER)
        except OSError as error:
            raise WriteFailed(f"nftables: {error}") from error

    def _is_there(self, family: wire.Family) -> bool:
        try:
            with self._open() as kernel:
                kernel.send(wire.list_rules(family, TABLE, "services"))
                return wire.is_rule(kernel.recv(ROOM_BYTES))
        except (OSError, WriteFailed) as error:
            log.warning("can't list rules error=%s", error)
            return False


def _make_room(kernel: socket.socket, size: int) -> None:
    """Enlarge the send buffer for a message of this size."""
    if size < ROOM_BYTES:
        return
    try:
        kernel.setsockopt(socket.SOL_SOCKET, SO_SNDBUFFORCE, 2 * size)
    except PermissionError:  # in a user namespace, the machine's limit applies
        kernel.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * size)


def _check(kernel: socket.socket, messages: Sequence[Message]) -> None:
    """Read errors, which are available when `send` has returned. Success sends no response."""
    while True:
        try:
            answer = kernel.recv(ROOM_BYTES, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        at = 0
        while at + 20 <= len(answer):
            length, kind, _, place = unpack_from("=IHHI", answer, at)
            code = unpack_from("=i", answer, at + 16)[0]
            if kind == ERROR and code:
                what = messages[place - 1].what if 0 < place <= len(messages) else "the batch"
                raise WriteFailed(
                    f"nftables: {what} failed with {errno.errorcode.get(-code, code)}"
                )
            at += (length + 3) & ~3
