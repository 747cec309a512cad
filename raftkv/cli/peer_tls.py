"""Decides from the flags and the data directory whether a member uses TLS with its peers.

The file `peer-tls` holds a `Stage`. Restarts only move it forward, so an outdated or forgotten flag
cannot turn TLS off. The only way back is an `http` URL in `--listen-peer-urls`.
"""

from __future__ import annotations

import argparse
import enum
import json
import logging
from pathlib import Path
from typing import TYPE_CHECKING, Final

import attrs
import trio

from raftkv.base.cli.parser import UsageError
from raftkv.base.linux.host import OsDisk
from raftkv.cli.etcd_flags import is_https, listed_peer_urls, own_peer_url
from raftkv.errors import Corrupt, StorageFailed

if TYPE_CHECKING:
    from raftkv.server import Server, ServerConfig

log = logging.getLogger("raftkv.serve")

FILE: Final = "peer-tls"
VERSION: Final = 1


class Stage(enum.Enum):
    """Says how far a member has got with peer TLS."""

    PLAINTEXT = enum.auto()
    MIGRATING = enum.auto()
    """The member accepts only TLS, but still connects in plaintext to peers that lack it."""
    REQUIRED = enum.auto()


def _read_stage(directory: str) -> Stage | None:
    path = Path(directory, FILE)
    try:
        match json.loads(path.read_bytes()):
            case {"version": version, "tls": bool(tls), **rest} if version == VERSION:
                if not tls:
                    return Stage.PLAINTEXT
                return Stage.MIGRATING if rest.get("migrating") else Stage.REQUIRED
    except (FileNotFoundError, NotADirectoryError):
        return None
    except ValueError:
        pass
    raise Corrupt(f"{path} is damaged or of a newer version: delete it, and check the peer URLs")


async def _write_stage(directory: str, stage: Stage) -> None:
    content = {"version": VERSION, "tls": stage is not Stage.PLAINTEXT}
    if stage is Stage.MIGRATING:  # Release 1.2 ignores this field, and so reads the stricter stage.
        content["migrating"] = True
    try:
        await OsDisk(directory).replace(FILE, json.dumps(content).encode())
    except OSError as error:
        raise StorageFailed(f"{directory} cannot be used: {error.strerror}") from error


def read_recorded(directory: str) -> bool | None:
    """Return whether the member has used peer TLS; None if that is unknown. Raises Corrupt."""
    stage = _read_stage(directory)
    return None if stage is None else stage is not Stage.PLAINTEXT


async def record(directory: str, tls: bool) -> None:
    """Record durably whether the member requires peer TLS. Raises StorageFailed."""
    await _write_stage(directory, Stage.REQUIRED if tls else Stage.PLAINTEXT)


def with_encryption(config: ServerConfig, arguments: argparse.Namespace) -> ServerConfig:
    """Complete a configuration. Raises UsageError if it would turn peer TLS off by accident."""
    stage = _read_stage(config.data_dir)
    own = own_peer_url(arguments)
    has_http_url = bool(own) and not is_https(own)
    loses_tls = stage in (Stage.MIGRATING, Stage.REQUIRED) and (has_http_url or not config.peer_tls)
    if loses_tls and not (has_http_url and arguments.listen_peer_urls):
        raise UsageError(
            f"the member in {config.data_dir} uses TLS with its peers: give --peer-cert-file, "
            "--peer-key-file, --peer-trusted-ca-file and an https URL in --listen-peer-urls. To "
            "turn peer TLS off, give an http URL in --listen-peer-urls"
        )
    if config.peer_tls is None:
        return config
    if stage is None:
        is_migrating = not all(map(is_https, listed_peer_urls(arguments).values()))
    else:  # `--initial-cluster` usually keeps its http URLs after a migration.
        is_migrating = stage is not Stage.REQUIRED
    allows_plain = is_migrating or getattr(arguments, "allow_plaintext_peers", False)
    return attrs.evolve(config, peers_listen_plain=has_http_url, allow_plain_peers=allows_plain)


async def record_start(server: Server) -> Stage | None:
    """Record and return the stage in which a member has started; None if it has no peer port."""
    if not server.listens_for_peers:
        return None
    directory, encryption = server.config.data_dir, server.peers.encryption
    before = _read_stage(directory)
    stage = Stage.REQUIRED
    if encryption.listening is None:
        stage = Stage.PLAINTEXT
    elif encryption.allows_plain and before is not Stage.REQUIRED:
        stage = Stage.MIGRATING
    if stage is not before:
        await _write_stage(directory, stage)
        if before is not None and stage is Stage.PLAINTEXT:
            log.warning("peer TLS is turned off, because --listen-peer-urls has an http URL")
    return stage


async def follow(server: Server, allow_plaintext_peers: bool = False) -> None:
    """Finish a migration: once every peer uses TLS, require it from then on.

    With `allow_plaintext_peers`, TLS is required only from the next start without that flag.
    """
    config = server.config
    stage = await record_start(server)
    if stage is Stage.PLAINTEXT and config.peer_tls is not None:
        log.warning("the peer URL is http, so other members connect without TLS")
    elif stage is Stage.MIGRATING:
        while not _all_have_tls(server):
            await trio.sleep(config.tick_seconds)
        server.peers.encryption.allows_plain = allow_plaintext_peers
        await _write_stage(config.data_dir, Stage.REQUIRED)
        log.info("all peers use TLS")


def _all_have_tls(server: Server) -> bool:
    members = server.replica.node.configuration.members
    peers = [server.peers.peers.get(each) for each in members if each != server.id]
    return bool(members) and all(each and each.connected and each.has_tls for each in peers)
