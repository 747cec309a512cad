"""Decides from flags and data directory how a member's streams to its peers are encrypted.

Owns: the file `peer-tls`, which says whether the member's peer URL was `https` or `http`. The first
keeps a restored member from starting in the clear. The second tells a member that has just got
certificates that the others may still lack them. A member without either speaks only in the way
that its flags give it.
"""

from __future__ import annotations

import argparse
import json
import logging
from pathlib import Path
from typing import TYPE_CHECKING, Final

import attrs
import trio

from raftkv.base.linux.host import OsDisk
from raftkv.cli.etcd_flags import is_https, listed_peer_urls, own_peer_url
from raftkv.cli.output import UsageError
from raftkv.errors import Corrupt, StorageFailed

if TYPE_CHECKING:
    from raftkv.server import Server, ServerConfig

__all__ = ["FILE", "follow", "read_recorded", "record", "with_encryption"]

log = logging.getLogger("raftkv.serve")

FILE: Final = "peer-tls"
VERSION: Final = 1


def read_recorded(directory: str) -> bool | None:
    """Whether the peers are recorded to use TLS; None if nothing is recorded. Raises Corrupt."""
    path = Path(directory, FILE)
    try:
        match json.loads(path.read_bytes()):
            case {"version": version, "tls": bool(tls)} if version == VERSION:
                return tls
    except (FileNotFoundError, NotADirectoryError):
        return None
    except ValueError:
        pass
    raise Corrupt(f"{path} is damaged or of a newer version: delete it, and check the peer URLs")


async def record(directory: str, tls: bool) -> None:
    """Write the file durably. Raises StorageFailed."""
    try:
        await OsDisk(directory).replace(FILE, json.dumps({"version": VERSION, "tls": tls}).encode())
    except OSError as error:
        raise StorageFailed(f"{directory} cannot be used: {error.strerror}") from error


def with_encryption(config: ServerConfig, arguments: argparse.Namespace) -> ServerConfig:
    """Complete a configuration. Raises UsageError if it lacks TLS that was asked for earlier."""
    recorded, own = read_recorded(config.data_dir), own_peer_url(arguments)
    asks_plain = bool(own) and not is_https(own)
    if config.peer_tls is None:
        if recorded and not asks_plain:
            raise UsageError(
                f"the member in {config.data_dir} has an https peer URL: give --peer-cert-file, "
                "--peer-key-file and --peer-trusted-ca-file, or turn TLS off by an http URL in "
                "--listen-peer-urls"
            )
        return config
    lists_plain = not all(map(is_https, listed_peer_urls(arguments).values()))
    return attrs.evolve(
        config, peers_listen_plain=asks_plain, allow_plain_peers=lists_plain or recorded is False
    )


async def follow(server: Server) -> None:
    """Keep the file true. Once every peer has TLS, connect to none without it any more."""
    config, encryption = server.config, server.peers.encryption
    recorded = read_recorded(config.data_dir)
    if not server.listens_for_peers:
        return
    if encryption.listening is None:
        if config.peer_tls is not None:
            log.warning("the peer URL is http, so other members connect without TLS")
        if recorded is not False:
            await record(config.data_dir, False)
    elif recorded is False:
        while not _all_have_tls(server):
            await trio.sleep(config.election_seconds)
        await record(config.data_dir, True)
        encryption.allows_plain = False
        log.info("all peers use TLS")


def _all_have_tls(server: Server) -> bool:
    members = server.replica.node.configuration.members
    peers = [server.peers.peers.get(each) for each in members if each != server.id]
    return bool(members) and all(each and each.connected and each.has_tls for each in peers)
