"""etcd's flags, which `raftkv serve` takes as other spellings of its own."""

from __future__ import annotations

import argparse
import math
from typing import Final
from urllib.parse import urlsplit

from raftkv.base.cli.parser import whole_units
from raftkv.cli.flags import at_least
from raftkv.cli.output import UsageError

__all__ = ["OWN_ARGUMENTS", "add_etcd_flags", "apply_etcd_flags"]

ALIASES: Final = (
    ("--initial-cluster-token", "cluster", "NAME"),
    ("--snapshot-count", "snapshot_entries", "N"),
    ("--quota-backend-bytes", "quota", "BYTES"),
    ("--trusted-ca-file", "tls_ca", "FILE"),
    ("--cert-file", "tls_cert", "FILE"),
    ("--key-file", "tls_key", "FILE"),
    ("--peer-trusted-ca-file", "peer_tls_ca", "FILE"),
    ("--peer-cert-file", "peer_tls_cert", "FILE"),
    ("--peer-key-file", "peer_tls_key", "FILE"),
)
OWN_ARGUMENTS: Final = {
    "listen-client-urls": "etcd_listen",
    "advertise-client-urls": "etcd_advertise",
    "listen-peer-urls": "peer_listen",
    "initial-advertise-peer-urls": "peer_advertise",
    "initial-cluster": "peers",
    "heartbeat-interval": "tick",
    "election-timeout": "election_ticks",
    **{flag.removeprefix("--"): own for flag, own, _ in ALIASES},
}
"""For flags of etcd, raftkv's own argument that says the same."""
LEVELS: Final = ("debug", "info", "warn", "error", "panic", "fatal")


def add_etcd_flags(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    for flag, metavar, words in (
        ("--config-file", "FILE", "etcd's YAML file; it replaces etcd's flags and variables"),
        ("--listen-client-urls", "URL,...", "serve etcd's API and raftkv's own protocol here"),
        (
            "--advertise-client-urls",
            "URL,...",
            "where clients and members reach it (the first URL)",
        ),
        ("--listen-peer-urls", "URL", "as --peer-listen"),
        ("--initial-advertise-peer-urls", "URL", "as --peer-advertise"),
        ("--initial-cluster", "NAME=URL,...", "as --peers"),
    ):
        add(flag, default="", metavar=metavar, help=words)
    for flag, own, metavar in ALIASES:
        kind = str if metavar in ("NAME", "FILE") else at_least(1)
        words = f"as --{own.replace('_', '-')}"
        add(flag, dest=own, type=kind, default=argparse.SUPPRESS, metavar=metavar, help=words)
    states = ("new", "existing")
    add(
        "--initial-cluster-state",
        choices=states,
        help="existing: join the members of --initial-cluster",
    )
    add(
        "--heartbeat-interval",
        type=whole_units("ms"),
        metavar="MS",
        help="as --tick, in milliseconds",
    )
    add("--election-timeout", type=whole_units("ms"), metavar="MS", help="sets --election-ticks")
    for flag in ("--client-cert-auth", "--peer-client-cert-auth"):
        add(flag, nargs="?", const="true", choices=("true",), help="always so with TLS")
    add("--log-level", choices=LEVELS, help="the least important messages to log (default: info)")
    add("--logger", choices=("zap",), help="has no effect")


def apply_etcd_flags(given: argparse.Namespace) -> None:
    """Set raftkv's own flags from those of etcd. Raises UsageError."""
    secure, peers_secure = bool(given.tls_cert), bool(given.peer_tls_cert)
    if given.listen_client_urls:
        listen = _addresses("--listen-client-urls", given.listen_client_urls, secure)
        advertised = given.advertise_client_urls or given.listen_client_urls
        given.etcd_listen, given.further_etcd_listen = listen[0], listen[1:]
        given.etcd_advertise = _addresses("--advertise-client-urls", advertised, secure)[0]
        # Members pass requests to the leader at the same port, so no other one must be reachable.
        given.advertise = given.advertise or given.etcd_advertise
        given.client_listen = given.client_listen or "127.0.0.1:0"
    elif given.advertise_client_urls:
        raise UsageError("--advertise-client-urls needs --listen-client-urls")
    for flag, own in (
        ("listen_peer_urls", "peer_listen"),
        ("initial_advertise_peer_urls", "peer_advertise"),
    ):
        if urls := getattr(given, flag):
            setattr(given, own, _one(f"--{flag.replace('_', '-')}", urls, peers_secure))
    if given.initial_cluster:
        members = [entry.partition("=") for entry in given.initial_cluster.split(",") if entry]
        given.peers = ",".join(
            f"{name.strip()}={_one('--initial-cluster', url, peers_secure)}"
            for name, _, url in members
            # `etcdctl member add` lists the members that have not started yet without names.
            if name or given.initial_cluster_state != "existing"
        )
        if not given.name and any(name.strip() == "default" for name, _, _ in members):
            given.name = "default"
    if given.heartbeat_interval:
        given.tick = given.heartbeat_interval / 1000
    if given.heartbeat_interval or given.election_timeout:
        given.election_ticks = math.ceil(
            round((given.election_timeout or 1000) / 1000 / given.tick, 6)
        )
        if given.election_ticks < 5:
            raise UsageError("--election-timeout must be at least five times --heartbeat-interval")


def _one(flag: str, urls: str, secure: bool) -> str:
    first, *others = _addresses(flag, urls, secure)
    if others:
        raise UsageError(f"{flag}: a member has one address for its peers, not {urls!r}")
    return first


def _addresses(flag: str, urls: str, secure: bool) -> list[str]:
    """`HOST:PORT` of each URL. Raises UsageError."""
    found = []
    for url in urls.split(","):
        try:
            parts = urlsplit(url.strip())
            valid = parts.scheme in ("http", "https") and parts.port and not parts.path.strip("/")
        except ValueError:
            valid = False
        if not valid:
            raise UsageError(f"{flag}: {url!r} is not of the form http://HOST:PORT")
        if (parts.scheme == "https") != secure:
            files = "--peer-cert-file" if "peer" in flag or "cluster" in flag else "--cert-file"
            advice = f"with {files}, all must be https" if secure else f"https needs {files}"
            raise UsageError(f"{flag}: {url!r}: {advice}")
        found.append(parts.netloc)
    return found
