"""The etcd flags that `raftkv serve` accepts as aliases of its own."""

from __future__ import annotations

import argparse
import math
from collections.abc import Callable
from typing import Final
from urllib.parse import urlsplit

from raftkv.base.cli.parser import UsageError, seconds, whole_units
from raftkv.base.host import Address
from raftkv.cli.flags import address_of, at_least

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
"""For each flag of etcd that has one, the argument of raftkv with the same meaning."""
LEVELS: Final = ("debug", "info", "warn", "error", "panic", "fatal")
TRUTH: Final = dict.fromkeys(("1", "t", "true", "yes", "on"), "true") | dict.fromkeys(
    ("0", "f", "false", "no", "off"), "false"
)
DEFAULTS: Final = {"snapshot_entries": 10_000, "quota": 2 << 30}
"""The values that are used if one of these flags is 0, as in etcd."""
CLIENT_URL: Final = "127.0.0.1:2379"


def add_etcd_flags(group: argparse._ArgumentGroup) -> None:
    add = group.add_argument
    for flag, metavar, words in (
        ("--config-file", "FILE", "etcd's YAML file; it replaces etcd's flags and variables"),
        ("--listen-client-urls", "URL,...", "serve etcd's API and raftkv's own protocol here"),
        (
            "--advertise-client-urls",
            "URL,...",
            "the URL to advertise to clients (only the first is used)",
        ),
        ("--listen-metrics-urls", "URL,...", "extra URLs that serve only health and metrics"),
        ("--listen-peer-urls", "URL", "as --peer-listen"),
        ("--initial-advertise-peer-urls", "URL", "as --peer-advertise"),
        ("--initial-cluster", "NAME=URL,...", "as --peers"),
    ):
        add(flag, default="", metavar=metavar, help=words)
    for flag, own, metavar in ALIASES:
        kind = str if metavar in ("NAME", "FILE") else _or_default(DEFAULTS[own])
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
    add(
        "--watch-progress-notify-interval",
        "--experimental-watch-progress-notify-interval",
        type=_interval,
        metavar="TIME",
        help="interval between progress notifications for idle watches (default: 10s)",
    )
    add("--max-learners", type=at_least(0), default=4, metavar="N", help="default: %(default)s")
    for flag, words in (
        ("--client-cert-auth", "authenticate clients by their certificate's common name"),
        (
            "--peer-client-cert-auth",
            "require peer certificates; as in etcd, a trusted CA implies this",
        ),
        ("--enable-grpc-gateway", "serve etcd's JSON gateway (default: true)"),
    ):
        add(flag, nargs="?", const="true", type=_truth, metavar="true|false", help=words)
    add("--log-level", choices=LEVELS, help="minimum log level (default: info)")
    add("--logger", choices=("zap",), help="has no effect")


def _or_default(default: int) -> Callable[[str], int]:
    return lambda text: at_least(0)(text) or default


def _interval(text: str) -> float:
    return 0.0 if text in ("0", "0s") else seconds(text)


def _truth(text: str) -> str:
    if text.lower() not in TRUTH:
        raise argparse.ArgumentTypeError(f"{text!r} is neither true nor false")
    return TRUTH[text.lower()]


def metrics_addresses(given: argparse.Namespace) -> list[tuple[Address, bool]]:
    """The addresses of `--listen-metrics-urls`, each with whether it has TLS. Raises UsageError."""
    flag, found = "--listen-metrics-urls", []
    for url in filter(None, given.listen_metrics_urls.split(",")):
        secure = bool(given.tls_cert) and is_https(url)
        found.append((address_of(_addresses(flag, url, secure)[0], flag), secure))
    if found and not given.etcd_listen:
        raise UsageError(f"{flag} needs etcd's API: give --listen-client-urls or --etcd-listen")
    return found


def apply_etcd_flags(given: argparse.Namespace) -> None:
    """Translate etcd's flags into raftkv's own. Raises UsageError."""
    secure = bool(given.tls_cert)
    peers_secure = bool(given.peer_tls_cert)
    has_address = given.listen_client_urls or given.etcd_listen or given.client_listen
    if given.listen_metrics_urls and not has_address:
        given.listen_client_urls = f"{'https' if secure else 'http'}://{CLIENT_URL}"
    if given.listen_client_urls:
        listen = _addresses("--listen-client-urls", given.listen_client_urls, secure)
        advertised = given.advertise_client_urls or given.listen_client_urls
        given.etcd_listen, given.further_etcd_listen = listen[0], listen[1:]
        given.etcd_advertise = _addresses("--advertise-client-urls", advertised, secure)[0]
        # raftkv's own clients are sent to the same port, so no other one must be reachable.
        given.advertise = given.advertise or given.etcd_advertise
        given.client_listen = given.client_listen or "127.0.0.1:0"
    elif given.advertise_client_urls:
        raise UsageError("--advertise-client-urls needs --listen-client-urls")
    for flag, own in (
        ("listen_peer_urls", "peer_listen"),
        ("initial_advertise_peer_urls", "peer_advertise"),
    ):
        if urls := getattr(given, flag):
            secure = peers_secure and is_https(urls)
            setattr(given, own, _one(f"--{flag.replace('_', '-')}", urls, secure))
    if given.initial_cluster:
        members = [entry.partition("=") for entry in given.initial_cluster.split(",") if entry]
        given.peers = ",".join(
            f"{name.strip()}={_one('--initial-cluster', url, peers_secure and is_https(url))}"
            for name, _, url in members
            # `etcdctl member add` lists the members that have not started yet without names.
            if name or given.initial_cluster_state != "existing"
        )
        if not given.name and any(name.strip() == "default" for name, _, _ in members):
            given.name = "default"
    if len({is_https(url) for url in _own_peer_urls(given)}) > 1:
        raise UsageError(
            f"this member's peer URLs are {' and '.join(_own_peer_urls(given))}: all must be http, "
            "or all https"
        )
    if given.heartbeat_interval:
        given.tick = given.heartbeat_interval / 1000
    if given.heartbeat_interval or given.election_timeout:
        given.election_ticks = math.ceil(
            round((given.election_timeout or 1000) / 1000 / given.tick, 6)
        )
        if given.election_ticks < 5:
            raise UsageError("--election-timeout must be at least five times --heartbeat-interval")


def is_https(url: str) -> bool:
    return url.strip().lower().startswith("https:")


def listed_peer_urls(given: argparse.Namespace) -> dict[str, str]:
    """The URLs of `--initial-cluster`, by name."""
    members = [entry.partition("=") for entry in given.initial_cluster.split(",") if entry]
    return {name.strip(): url for name, _, url in members}


def _own_peer_urls(given: argparse.Namespace) -> list[str]:
    """Return this member's peer URLs. As in etcd, other flags override `--initial-cluster`."""
    urls = [given.listen_peer_urls, given.initial_advertise_peer_urls]
    return list(filter(None, urls if any(urls) else [listed_peer_urls(given).get(given.name)]))


def own_peer_url(given: argparse.Namespace) -> str:
    """A URL whose scheme says how this member listens for peers; empty if the flags have none."""
    return next(iter(_own_peer_urls(given)), "")


def peer_address_in(flag: str, url: str) -> str:
    """Return the `HOST:PORT` of an http or https peer URL. Raises UsageError."""
    return _one(flag, url, is_https(url))


def _one(flag: str, urls: str, secure: bool) -> str:
    first, *others = _addresses(flag, urls, secure)
    if others:
        raise UsageError(f"{flag}: a member has one address for its peers, not {urls!r}")
    return first


def _addresses(flag: str, urls: str, secure: bool) -> list[str]:
    """Return the `HOST:PORT` of each URL. Raises UsageError."""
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
