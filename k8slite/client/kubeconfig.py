"""Connects to the cluster of a kubeconfig's current context."""

from __future__ import annotations

import base64
import os
import ssl
import tempfile
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from k8slite.api.encoding.yaml_codec import load
from k8slite.client.client import Client, ClientConfig, open_client
from raftkv.base.host import Address
from raftkv.base.linux.host import OsHost
from raftkv.base.text_files import read_referenced, read_yaml_text
from raftkv.base.tls import unverified_context, verifying_context


def connect(
    kubeconfig: str | os.PathLike[str] | None = None,
) -> AbstractAsyncContextManager[Client]:
    """Open a client by a kubeconfig: this one, the first in $KUBECONFIG, or ~/.kube/config.

    Raises ValueError or OSError.
    """
    path = kubeconfig or os.environ.get("KUBECONFIG", "").partition(os.pathsep)[0]
    return open_client(read_kubeconfig(path or Path.home() / ".kube/config"), OsHost("client"))


def read_kubeconfig(path: str | os.PathLike[str], user_agent: str = "k8slite") -> ClientConfig:
    """Return the server and the credentials of the current context.

    Raises ValueError or OSError.
    """
    file = Path(path)
    try:
        body: Any = load(read_yaml_text(file))
        context = _named(body, "context", body["current-context"])
        cluster = _named(body, "cluster", context["cluster"])
        user = _named(body, "user", context["user"]) if context.get("user") else {}
        if user.keys() & {"exec", "auth-provider"}:
            raise ValueError("credential plugins are not supported; use a token or a certificate")
        server = urlsplit(cluster["server"])
        secure = server.scheme == "https"
        address = Address(server.hostname or "", server.port or (443 if secure else 80))
        tls = _tls(cluster, user, file.parent) if secure else None
    except (KeyError, TypeError, AttributeError) as error:
        message = f"{file} is not a kubeconfig with a valid current context: {error}"
        raise ValueError(message) from None
    except (ValueError, ssl.SSLError) as error:
        raise ValueError(f"{file}: {error}") from None
    token = user.get("token")
    if user.get("tokenFile"):
        token = read_referenced(file.parent / user["tokenFile"]).strip()
    return ClientConfig(endpoints=(address,), tls=tls, token=token, user_agent=user_agent)


def _named(body: Any, part: str, name: str) -> Any:
    return {entry["name"]: entry[part] for entry in body[f"{part}s"]}[name]


def _tls(cluster: Any, user: Any, directory: Path) -> ssl.SSLContext:
    if cluster.get("insecure-skip-tls-verify"):
        context = unverified_context()
    elif authority := _pem(cluster, "certificate-authority", directory):
        context = verifying_context(cadata=authority.decode())
    else:
        context = ssl.create_default_context()
    if certificate := _pem(user, "client-certificate", directory):
        with tempfile.NamedTemporaryFile(prefix="k8slite-") as file:
            file.write(certificate + b"\n" + _pem(user, "client-key", directory))
            file.flush()
            context.load_cert_chain(file.name)
    return context


def _pem(body: Any, field: str, directory: Path) -> bytes:
    """Return a certificate or key, inline or from a file beside the kubeconfig; empty if there is
    none.
    """
    if data := body.get(f"{field}-data"):
        return base64.b64decode(data)
    return Path(directory, body[field]).read_bytes() if body.get(field) else b""
