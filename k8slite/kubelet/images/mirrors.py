"""Registry mirrors, configured in `hosts.toml` files as in containerd.

    /etc/containerd/certs.d/docker.io/hosts.toml

    server = "https://registry-1.docker.io"

    [host."https://mirror.example.com"]
    capabilities = ["pull", "resolve"]
    ca = "mirror.crt"

`$K8SLITE_REGISTRY_CONFIG` overrides the directory /etc/containerd/certs.d. Hosts are tried in the
file's order, then `server`, which defaults to the registry itself. The directory `_default` applies
to all registries without one of their own. A directory without `hosts.toml` has docker's layout:
`*.crt` are CAs, and `NAME.cert` with `NAME.key` is a client certificate. The cluster's own mirrors
(`--registry-mirrors`) come before those of the files. Nothing is cached between pulls.

https://github.com/containerd/containerd/blob/main/docs/hosts.md
"""

from __future__ import annotations

import json
import os
import posixpath
import re
import ssl
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import attrs

from k8slite.kubelet.images.credentials import normal_key
from raftkv.base.duration import parse_duration
from raftkv.base.text_files import read_text
from raftkv.base.tls import unverified_context, verifying_context

DIRECTORY: Final = "/etc/containerd/certs.d"
VARIABLE: Final = "K8SLITE_REGISTRY_CONFIG"
FILE: Final = "hosts.toml"
CLUSTER_MIRRORS: Final = "_K8SLITE_CLUSTER_MIRRORS"
"""The variable through which the processes that pull inherit `set_cluster_mirrors`."""
CAPABILITIES: Final = ("pull", "resolve", "push")


class BadHosts(Exception):
    """Raised for an invalid hosts.toml file. The message is shown to users."""


@attrs.frozen
class Host:
    """A registry host to try.

    `root` is the base URL of its repositories, without a trailing slash, or "" for the registry's
    default address. `stands_for` is the registry in a `[host]` table, and "" for the `server`.
    Either can be a mirror: see `is_mirror`. Paths of certificates are absolute.
    """

    root: str
    stands_for: str = ""
    skip_verify: bool = False
    authorities: tuple[str, ...] = ()
    certificates: tuple[tuple[str, str], ...] = ()
    headers: tuple[tuple[str, str], ...] = ()
    resolves: bool = True
    """Whether it is trusted to say which digest a tag has: the capability `resolve`."""
    dial_timeout: str = ""
    """The time limit for connecting, as a Go duration; "" for the default."""
    dial_addr: str = ""
    """A Unix socket to connect to instead: `unix:///PATH` or `unix://@NAME`."""
    pulls: bool = True
    """The capability `pull`. Only a `server` is listed without it."""

    @property
    def netloc(self) -> str:
        """The `HOST[:PORT]` of `root`."""
        return urlsplit(self.root).netloc

    def context(self, *, verify: bool = True) -> ssl.SSLContext:
        """Return the TLS context with the configured CAs and client certificates.

        Raises OSError.
        """
        context = verifying_context() if verify and not self.skip_verify else unverified_context()
        try:
            for path in self.authorities:
                context.load_verify_locations(cadata=_certificates_in(path))
            for path, key in self.certificates:
                context.load_cert_chain(path, key or None, password="")
        except (OSError, ValueError) as error:
            reason = getattr(error, "strerror", None) or error
            raise OSError(f"{path} cannot be used: {reason}") from None
        return context


def is_mirror(host: Host, domain: str) -> bool:
    """Return whether a host is another server than the registry, whose password it must not get.

    Only the address decides. A hosts.toml often lists the registry itself as a `[host]`, just to
    give it settings, and names a mirror as the `server` to avoid the registry.
    """
    if not host.root:
        return False
    default_port = ":80" if host.root.startswith("http://") else ":443"
    ours, theirs = (normal_key(each.removesuffix(default_port)) for each in (host.netloc, domain))
    return ours != theirs


def _certificates_in(path: str) -> str | bytes:
    """Return the content of a certificate file: text for PEM, bytes for DER."""
    data = Path(path).read_bytes()
    return data.decode("ascii", "ignore") if b"-----BEGIN" in data else data


def own_host(domain: str) -> Host | None:
    """Return the settings for a host itself, without its mirrors, or None if it has none.

    Raises BadHosts.
    """
    servers = (host for host in _read(domain, os.environ) if not host.stands_for)
    return next((host for host in servers if not is_mirror(host, domain)), None)


def ways_to(domain: str, environ: Mapping[str, str] = os.environ) -> list[Host | None]:
    """Return the hosts to try for a registry's images, in order, or None for the registry's default
    address.

    Raises BadHosts.
    """
    in_files = _read(domain, environ)
    first = []
    for url in _cluster_mirrors(domain, environ):
        root = _root(url)
        listed = (host for host in in_files if host.stands_for and host.root == root)
        first.append(next(listed, Host(root, domain)))
    found = list(dict.fromkeys([*first, *in_files]))
    has_server = any(not host.stands_for for host in found)
    return [*found] if has_server else [*found, None]


def set_cluster_mirrors(mirrors: Mapping[str, list[str]]) -> None:
    """Set the mirror URLs by registry, or `*` for any, for this process and its children."""
    if mirrors:
        os.environ[CLUSTER_MIRRORS] = json.dumps(mirrors)
    else:
        os.environ.pop(CLUSTER_MIRRORS, None)


def _cluster_mirrors(domain: str, environ: Mapping[str, str]) -> list[str]:
    mirrors: dict[str, list[str]] = json.loads(environ.get(CLUSTER_MIRRORS) or "{}")
    if domain in mirrors:
        return mirrors[domain]
    return [] if os.path.isdir(directory_of(domain, environ)) else mirrors.get("*", [])


def with_certificates(host: Host, netloc: str) -> Host:
    """Add the TLS settings from the directory of the server that is contacted. Raises BadHosts.

    So `HOST/ca.crt` and `HOST/client.cert` always apply: whether HOST is a registry, a mirror, a
    token server or the target of a redirect, and whether or not it has a hosts.toml.
    """
    listed = [each for each in _read(netloc, os.environ) if each.netloc in ("", netloc)]
    if not os.path.isdir(directory_of(netloc)):  # `_default` must not weaken a registry's own file
        listed = [attrs.evolve(each, skip_verify=False) for each in listed]
    sources = [host, *listed, *_certificate_files(directory_of(netloc), "ca.crt", "client.cert")]
    return attrs.evolve(
        host,
        skip_verify=any(each.skip_verify for each in sources),
        authorities=tuple(dict.fromkeys(path for each in sources for path in each.authorities)),
        certificates=next((each.certificates for each in sources if each.certificates), ()),
    )


def hosts_directory(environ: Mapping[str, str] = os.environ) -> str:
    """Return the directory that has a subdirectory for each configured host."""
    return environ.get(VARIABLE) or DIRECTORY


def directory_of(netloc: str, environ: Mapping[str, str] = os.environ) -> Path:
    """Return a host's own directory, `HOST_PORT_` or else `HOST:PORT`. It may not exist."""
    top = Path(hosts_directory(environ))
    name, _, port = netloc.rpartition(":")
    portable = top / f"{name}_{port}_"
    return portable if name and os.path.isdir(portable) else top / netloc


def _read(domain: str, environ: Mapping[str, str]) -> list[Host]:
    for directory in (directory_of(domain, environ), Path(hosts_directory(environ), "_default")):
        path = directory / FILE
        try:
            text = read_text(path)
        except (FileNotFoundError, NotADirectoryError):
            if not os.path.isdir(directory):
                continue
            text = ""
        except OSError as error:
            raise BadHosts(f"{path}: {error.strerror}") from None
        except ValueError as error:
            raise BadHosts(f"{path}: {error}") from None
        if not text:
            return _certificate_files(directory, "*.crt", "*.cert")
        try:
            return parse_hosts(text, domain, directory)
        except ValueError as error:
            raise BadHosts(f"{path}: {error}") from None
    return []


def _certificate_files(directory: Path, ca_pattern: str, client_pattern: str) -> list[Host]:
    authorities = tuple(str(path) for path in sorted(directory.glob(ca_pattern)))
    certificates = tuple(
        (str(path), str(key) if (key := path.with_suffix(".key")).exists() else "")
        for path in sorted(directory.glob(client_pattern))
    )
    host = Host("", authorities=authorities, certificates=certificates)
    return [host] if authorities or certificates else []


def parse_hosts(text: str, domain: str, directory: Path) -> list[Host]:
    """Return the hosts in a file, in its order; `server` last, if present.

    Pure. Raises ValueError.
    """
    own = _fields(tomllib.loads(text))
    tables = _value(own, "host", dict, "a table for each host") or {}
    own.pop("host", None)
    found = []
    for url, entry in tables.items():
        try:
            if not isinstance(entry, dict):
                raise ValueError("must be a table")
            found.append(_host(url, _fields(entry), domain, directory))
        except ValueError as error:
            raise ValueError(f'[host."{url}"]: {error}') from None
    found = [host for host in found if host.pulls]
    if own:
        found.append(_host(_value(own, "server", str, "a URL") or "", own, "", directory))
    return found


def _fields(table: dict[str, Any]) -> dict[str, Any]:
    """Convert field names to lower case, since containerd's TOML decoder ignores their case."""
    return {name.lower(): value for name, value in table.items()}


def _value(entry: dict[str, Any], name: str, kind: type, expected: str) -> Any:
    value = entry.get(name)
    if value is not None and not isinstance(value, kind):
        raise ValueError(f"{name} must be {expected}, not {value!r}")
    return value


def _strings(value: Any, name: str) -> list[str]:
    values = _list(value)
    if not all(isinstance(each, str) for each in values):
        raise ValueError(f"{name} must be a string or a list of strings")
    return values


def _list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]


def _root(url: str, *, override_path: bool = False) -> str:
    parts = urlsplit(url if "://" in url else f"https://{url}")
    netloc = parts.netloc.rpartition("@")[2]  # containerd ignores a login in the URL.
    is_address = re.fullmatch(r"(\[[^\s\]]+\]|[^\s:]+)(:[0-9]{1,5})?", netloc)
    if parts.scheme not in ("http", "https") or not is_address or parts.port == 0:
        raise ValueError(f"{url!r} is not a registry address")
    path = posixpath.normpath("/" + parts.path.lstrip("/")).rstrip("/")
    if not override_path and not path.endswith("/v2"):
        path += "/v2"
    return f"{parts.scheme}://{netloc}{path}"


def _host(url: str, entry: dict[str, Any], stands_for: str, directory: Path) -> Host:
    def absolute(path: str) -> str:
        return str(directory / path) if path else ""

    capabilities = _capabilities(entry) if url else CAPABILITIES
    override_path = bool(_value(entry, "override_path", bool, "true or false"))
    headers = (_value(entry, "header", dict, "a table") or {}).items()
    return Host(
        root=_root(url, override_path=override_path) if url or stands_for else "",
        stands_for=stands_for,
        skip_verify=bool(_value(entry, "skip_verify", bool, "true or false")),
        authorities=tuple(map(absolute, _strings(entry.get("ca"), "ca"))),
        certificates=tuple((absolute(path), absolute(key)) for path, key in _client_pairs(entry)),
        headers=tuple(
            (name, value)
            for name, values in headers
            for value in _strings(values, f"header {name}")
        ),
        resolves="resolve" in capabilities,
        dial_timeout=_dial_timeout(entry),
        dial_addr=_dial_addr(entry),
        pulls="pull" in capabilities,
    )


def _capabilities(entry: dict[str, Any]) -> tuple[str, ...]:
    """Return a host's capabilities. An empty list means all of them, as in containerd."""
    given = tuple(each.lower() for each in _strings(entry.get("capabilities"), "capabilities"))
    for each in given:
        if each not in CAPABILITIES:
            raise ValueError(f"unknown capability {each!r}: use {', '.join(CAPABILITIES)}")
    return given or CAPABILITIES


def _client_pairs(entry: dict[str, Any]) -> list[list[str]]:
    """Return the path of each client certificate, and that of its key or ""."""
    pairs = [[each, ""] if isinstance(each, str) else each for each in _list(entry.get("client"))]
    if not all(len(_strings(pair, "client")) == 2 for pair in pairs):
        raise ValueError('client must be a path, or a list such as [["client.cert", "client.key"]]')
    return pairs


def _dial_timeout(entry: dict[str, Any]) -> str:
    text: str = _value(entry, "dial_timeout", str, 'a duration such as "1s"') or ""
    try:
        parse_duration(text or "0")
    except ValueError:
        raise ValueError(f'dial_timeout must be a duration such as "1s", not {text!r}') from None
    return text


def _dial_addr(entry: dict[str, Any]) -> str:
    expected = "unix:///PATH or unix://@NAME"
    text: str = _value(entry, "dial_addr", str, expected) or ""
    if text and not re.fullmatch("unix://[/@].+", text):
        raise ValueError(f"dial_addr must be {expected}, not {text!r}")
    return text
