"""Registry mirrors, configured in `hosts.toml` files as in containerd.

    /etc/containerd/certs.d/docker.io/hosts.toml

    server = "https://registry-1.docker.io"

    [host."https://mirror.example.com"]
    capabilities = ["pull", "resolve"]
    ca = "mirror.crt"

`$K8SLITE_REGISTRY_CONFIG` overrides the directory /etc/containerd/certs.d. Hosts are tried in the
file's order, then the registry itself (`server`). The directory `_default` applies to all
registries without one of their own. A directory without `hosts.toml` has docker's layout: `*.crt`
are CAs, and `NAME.cert` with `NAME.key` is a client certificate. The cluster's own mirrors
(`--registry-mirrors`) come before those of the files. Nothing is cached between pulls.

https://github.com/containerd/containerd/blob/main/docs/hosts.md
"""

from __future__ import annotations

import json
import os
import ssl
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import attrs

from k8slite.text_files import read_config
from raftkv.base.tls import unverified_context, verifying_context

__all__ = ["BadHosts", "Host", "hosts_directory", "own_host", "parse_hosts", "ways_to"]

DIRECTORY: Final = "/etc/containerd/certs.d"
VARIABLE: Final = "K8SLITE_REGISTRY_CONFIG"
FILE: Final = "hosts.toml"
CLUSTER_MIRRORS: Final = "_K8SLITE_CLUSTER_MIRRORS"
"""The variable through which the processes that pull inherit `set_cluster_mirrors`."""


class BadHosts(Exception):
    """Raised for an invalid hosts.toml file. The message is shown to users."""


@attrs.frozen
class Host:
    """A registry host to try.

    `root` is the base URL of its repositories, without a trailing slash, or "" for the registry's
    default address. `stands_for` is the registry that it mirrors; "" for the registry itself. Paths
    of certificates are absolute.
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
    """A Go duration, which is only passed on to containerd."""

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


def _certificates_in(path: str) -> str | bytes:
    """Return the content of a certificate file: text for PEM, bytes for DER."""
    data = Path(path).read_bytes()
    return data.decode("ascii", "ignore") if b"-----BEGIN" in data else data


def own_host(domain: str) -> Host | None:
    """Return the settings for a host itself, without its mirrors, or None if it has none.

    Raises BadHosts.
    """
    return next((host for host in _read(domain, os.environ) if not host.stands_for), None)


def ways_to(domain: str, environ: Mapping[str, str] = os.environ) -> list[Host | None]:
    """Return the hosts to try for a registry's images, in order, or None for the registry's default
    address.

    Raises BadHosts.
    """
    in_files = _read(domain, environ)
    first = []
    for url in _cluster_mirrors(domain, environ):
        root = _root(url, {})
        listed = (host for host in in_files if host.stands_for and host.root == root)
        first.append(next(listed, Host(root, domain)))
    found = list(dict.fromkeys([*first, *in_files]))
    itself = any(not host.stands_for for host in found)
    return [*found] if itself else [*found, None]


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
    """Return a host's own directory, `HOST:PORT` or `HOST_PORT_`. It may not exist."""
    top = Path(hosts_directory(environ))
    name, _, port = netloc.rpartition(":")
    paths = [top / netloc, top / f"{name}_{port}_"]
    return next(filter(os.path.isdir, paths), paths[0])


def _read(domain: str, environ: Mapping[str, str]) -> list[Host]:
    for directory in (directory_of(domain, environ), Path(hosts_directory(environ), "_default")):
        path = directory / FILE
        try:
            text = read_config(path)
        except (FileNotFoundError, NotADirectoryError):
            if os.path.isdir(directory):
                return _certificate_files(directory, "*.crt", "*.cert")
            continue
        except OSError as error:
            raise BadHosts(f"{path}: {error.strerror}") from None
        except ValueError as error:
            raise BadHosts(f"{path}: {error}") from None
        try:
            return parse_hosts(text, domain, directory)
        except (ValueError, LookupError, TypeError, AttributeError) as error:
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

    Pure. Raises ValueError, TypeError or AttributeError.
    """
    document = tomllib.loads(text)
    found = []
    for url, entry in (document.get("host") or {}).items():
        if "pull" in entry.get("capabilities", ["pull"]):
            found.append(_host(url, entry, domain, directory))
    own = {key: value for key, value in document.items() if key != "host"}
    if own:
        found.append(_host(own.get("server", ""), own, "", directory))
    return found


def _root(url: str, entry: dict[str, Any]) -> str:
    parts = urlsplit(url if "://" in url else f"https://{url}")
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError(f"{url!r} is not a registry address")
    path = parts.path.rstrip("/")
    if not entry.get("override_path") and not path.endswith("/v2"):
        path += "/v2"
    return f"{parts.scheme}://{parts.netloc}{path}"


def _host(url: str, entry: dict[str, Any], stands_for: str, directory: Path) -> Host:
    def absolute(value: Any) -> str:
        return str(directory / value) if value else ""

    pairs = _list(entry.get("client"))
    headers = (entry.get("header") or {}).items()
    return Host(
        root=_root(url, entry) if url or stands_for else "",
        stands_for=stands_for,
        skip_verify=bool(entry.get("skip_verify")),
        authorities=tuple(absolute(each) for each in _list(entry.get("ca"))),
        certificates=tuple(
            (absolute(pair), "")
            if isinstance(pair, str)
            else (absolute(pair[0]), absolute(pair[1]))
            for pair in pairs
        ),
        headers=tuple((name, value) for name, values in headers for value in _list(values)),
        resolves=not stands_for or "resolve" in entry.get("capabilities", ["resolve"]),
        dial_timeout=str(entry.get("dial_timeout", "")),
    )


def _list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]
