"""Parses the addresses and certificates of etcd, as in kube-apiserver's flags."""

from __future__ import annotations

from typing import Final
from urllib.parse import urlsplit

from k8slite.apiserver.config import EtcdConfig
from raftkv.base.host import Address

PORT: Final = 2379


def read_servers(
    urls: str, ca: str = "", certificate: str = "", key: str = "", prefix: str = "/registry"
) -> EtcdConfig:
    """Build the store configuration for an external etcd cluster.

    `urls` is a comma-separated list. `ca`, `certificate` and `key` are paths, or "".

    Raises ValueError with a message for the user, OSError, ssl.SSLError.
    """
    schemes = set()
    addresses = []
    for url in urls.split(","):
        try:
            parts = urlsplit(url)
            host, port = parts.hostname, parts.port or PORT
        except ValueError:
            host = None
        if host is None or parts.scheme not in ("http", "https") or parts.path.strip("/"):
            raise ValueError(f"etcd: {url!r} must be like https://HOST:{PORT}")
        schemes.add(parts.scheme)
        addresses.append(Address(host, port))
    if len(schemes) > 1:
        raise ValueError("etcd: all URLs must be http, or all https")
    tls = None
    if schemes == {"https"}:
        from raftkv.base.grpc.tls import client_context

        tls = client_context(ca, certificate, key)
    elif ca or certificate:
        raise ValueError("etcd: --etcd-cafile and --etcd-certfile are for https:// URLs")
    return EtcdConfig(tuple(addresses), tls, prefix)
