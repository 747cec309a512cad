"""HTTPS clients for authentication and authorization webhooks and OpenID issuers."""

from __future__ import annotations

import base64
import binascii
from pathlib import Path
from typing import Any

from k8slite.api.encoding import yaml_codec
from k8slite.apiserver.outbound.backends import BackendError, Backends, place_at, place_of_webhook
from raftkv.base.text_files import read_referenced, read_yaml_text

WEBHOOK_QUERY = "?timeout=30s"


class RemoteError(Exception):
    """Raised when there was no valid response. The message says why."""


class Remote:
    """A server. Its certificate must be signed by `ca` (PEM), or by a CA of the system.

    If `identified` is true, present the client certificate of `backends`. A `webhook` is called as
    by client-go. Other URLs are requested as they are, through HTTPS_PROXY. Raises ValueError for
    invalid URLs.
    """

    def __init__(
        self,
        backends: Backends,
        url: str,
        ca: str = "",
        token: str = "",
        *,
        identified: bool = False,
        webhook: bool = False,
    ) -> None:
        place = place_of_webhook(url, ca) if webhook else place_at(url, ca)
        self._backends = backends
        self._place = place._replace(as_proxy=identified, obeys_https_proxy=not webhook)
        self._query = WEBHOOK_QUERY if webhook else ""
        self._headers = [("Accept", "application/json"), ("User-Agent", "kube-apiserver")]
        if token:
            self._headers.append(("Authorization", f"Bearer {token}"))

    async def send(self, method: str, body: bytes | None) -> bytes:
        """Return the body of a successful response.

        Raises RemoteError. The caller sets the timeout.
        """
        headers = [*self._headers, ("Content-Type", "application/json")] if body else self._headers
        target = self._place.path + self._query
        try:
            answer = await self._backends.fetch(self._place, method, target, headers, body)
        except BackendError as error:
            raise RemoteError(f"{self._place.url}: {error}") from None
        if not 200 <= answer.status < 300:
            raise RemoteError(f"{self._place.url}: HTTP {answer.status}")
        return answer.body


def from_kubeconfig(backends: Backends, path: str) -> Remote:
    """Return the server and credentials of a kubeconfig's current context.

    Raises OSError, or ValueError with the file and the field.
    """
    file = Path(path)
    document = _load(file)
    if not isinstance(document, dict):
        raise ValueError(f"{path}: not a kubeconfig")
    context = _named(document, "contexts", document.get("current-context"), "context", path)
    cluster = _named(document, "clusters", context.get("cluster"), "cluster", path)
    user = {}
    if context.get("user"):
        user = _named(document, "users", context["user"], "user", path)
    ca = _pem(cluster, "certificate-authority", file)
    token = user.get("token", "")
    if user.get("tokenFile"):
        token = read_referenced(file.parent / user["tokenFile"]).strip()
    certificate = user.get("client-certificate")
    key = user.get("client-key")
    if user.get("client-certificate-data"):
        raise ValueError(f"{path}: give client-certificate as a file")
    if certificate and key:
        pair = (str(file.parent / certificate), str(file.parent / key))
        backends = backends.identified_by(pair)
    url = cluster.get("server", "")
    identified = bool(certificate and key)
    try:
        return Remote(backends, url, ca, token, identified=identified, webhook=True)
    except ValueError as error:
        raise ValueError(f"{path}: clusters: server: {error}") from None


def _load(file: Path) -> Any:
    try:
        return yaml_codec.load(read_yaml_text(file))
    except ValueError as error:
        raise ValueError(f"{file}: {error}") from None


def _named(document: Any, section: str, name: Any, part: str, path: str) -> dict[str, Any]:
    for each in document.get(section) or ():
        if isinstance(each, dict) and each.get("name") == name and isinstance(each.get(part), dict):
            found: dict[str, Any] = each[part]
            return found
    raise ValueError(f"{path}: {section}: there is no {name!r}")


def _pem(cluster: dict[str, Any], key: str, file: Path) -> str:
    if cluster.get(f"{key}-data"):
        try:
            return base64.b64decode(cluster[f"{key}-data"], validate=True).decode()
        except (binascii.Error, UnicodeDecodeError):
            raise ValueError(f"{file}: clusters: {key}-data: not base64 of PEM") from None
    return read_referenced(file.parent / cluster[key]) if cluster.get(key) else ""
