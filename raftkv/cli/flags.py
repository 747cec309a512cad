"""Shared by the parsers of all commands: short error messages, numbers, addresses, TLS files."""

from __future__ import annotations

import argparse
import hashlib
import os
import re
import ssl
import zlib
from collections.abc import Callable, Collection
from typing import Any

from raftkv.base.cli.parser import Parser as BaseParser
from raftkv.base.cli.parser import UsageError
from raftkv.base.host import Address, Tls, parse_address
from raftkv.base.linux.host import load_tls
from raftkv.base.renewal import renewing
from raftkv.base.tls import explain, unverified_context, verifying_context


class Parser(BaseParser):
    """A parser whose errors begin with `raftkv`."""

    error_prefix = "raftkv"

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse, and put unknown arguments into `other_flags` if the command has that default."""
        parsed, rest = super().parse_known_args(args, namespace)
        if self.get_default("other_flags") is None:
            return parsed, rest
        parsed.other_flags = rest
        return parsed, []


def at_least(low: float, kind: type[int] | type[float] = int) -> Callable[[str], Any]:
    """The type of an argument that is a number of at least `low`."""

    def parse(text: str) -> Any:
        try:
            value = kind(text)
        except ValueError:
            value = low - 1
        if not value >= low:
            number = "a whole number" if kind is int else "a number"
            raise argparse.ArgumentTypeError(f"{text!r} is not {number} of at least {low:g}")
        if value >= 2**63:
            raise argparse.ArgumentTypeError(f"{text!r} is too large")
        return value

    return parse


def add_tls(parser: argparse._ActionsContainer, prefix: str, whose: str, note: str = "") -> None:
    """Add the flags for CA, certificate and key. `whose`: for the help, such as "client "."""
    for part, meaning in (
        ("ca", "trusted CA certificate"),
        ("cert", f"{whose}certificate"),
        ("key", "private key of that certificate"),
    ):
        parser.add_argument(f"{prefix}-{part}", metavar="FILE", help=f"{meaning} (PEM){note}")


def tls_of(arguments: argparse.Namespace, prefix: str, optional: str = "") -> Tls | None:
    """Load the TLS contexts of `--PREFIX-ca/-cert/-key`. None without these flags.

    `optional`: what may be missing, either `ca` or `certificate` (with its key).
    """
    ca, cert, key = files = [getattr(arguments, f"{prefix}_{p}") for p in ("ca", "cert", "key")]
    given = [file for file in files if file]
    if not given:
        return None
    if given != {"ca": [cert, key], "certificate": [ca]}.get(optional) and not all(files):
        flag = prefix.replace("_", "-")
        needed = f"--{flag}-cert and --{flag}-key"
        needed = needed if optional == "ca" else f"--{flag}-ca, {needed}"
        raise UsageError(f"{needed} must be given together")
    for file in given:
        if not os.path.exists(file):
            raise UsageError(f"{file} does not exist")

    def load() -> Tls:
        if not cert:
            return Tls(verifying_context(cafile=ca), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
        return load_tls(ca=ca, certificate=cert, key=key) if ca else _open_tls(arguments, cert, key)

    try:
        return renewing(given, load)
    except ssl.SSLError as error:
        raise UsageError(f"cannot set up TLS with {', '.join(given)}: {explain(error)}") from error


def _open_tls(arguments: argparse.Namespace, certificate: str, key: str) -> Tls:
    """The contexts of a member that asks its clients for no certificates.

    It connects as a client to join, and to a leader of release 1.1 or older. It has no CA of
    clients for that, so it verifies the other only if the peers use TLS.
    """
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(certificate, key)
    if not arguments.peer_tls_ca:
        return Tls(unverified_context(), server)
    client = verifying_context()
    for file in (arguments.peer_tls_ca, certificate):
        client.load_verify_locations(file)
    return Tls(client, server)


def address_of(text: str, flag: str) -> Address:
    if "://" in text:
        raise UsageError(f"{flag}: {text!r} is a URL: give HOST:PORT, and the flags for TLS")
    try:
        return parse_address(text)
    except ValueError as error:
        raise UsageError(f"{flag}: {error}") from error


def member_id(name: str) -> int:
    """The number at the end of a name, or a hash of the name."""
    match = re.search(r"(\d{1,9})$", name)
    return (int(match.group(1)) if match else 0) or zlib.crc32(name.encode()) or 1


def hashed_id(name: str | bytes) -> int:
    """A member's id from a hash of its name. It differs from every id of `member_id`."""
    digest = hashlib.sha256(os.fsencode(name)).digest()
    return 1 << 40 | int.from_bytes(digest[:5])


def member_ids(names: Collection[str]) -> dict[str, int]:
    """The ids of the founding members. Names that end with the same number get hashes."""
    plain = [member_id(name) for name in names]
    return {
        name: id_ if plain.count(id_) == 1 else hashed_id(name)
        for name, id_ in zip(names, plain, strict=True)
    }


def refuse_etcd_directory(directory: str) -> None:
    """Raise UsageError if etcd keeps its data in this directory."""
    marks = ("member/snap", "member/wal", "snap/db")
    if any(os.path.exists(os.path.join(directory, mark)) for mark in marks):
        raise UsageError(
            f"{directory} contains etcd data, which raftkv does not read in place. Save it with "
            "`etcdctl snapshot save FILE`, and run `raftkv snapshot restore FILE --data-dir NEW`"
        )


def peers_of(text: str) -> dict[str, Address]:
    """Parse `name=host:port,...`."""
    peers: dict[str, Address] = {}
    for part in filter(None, text.split(",")):
        name, equals, address = part.partition("=")
        if not equals or not name:
            raise UsageError(f"--peers: {part!r} is not of the form NAME=HOST:PORT")
        if name in peers:
            raise UsageError(f"--peers: {name} is listed twice")
        peers[name] = address_of(address, "--peers")
    return peers
