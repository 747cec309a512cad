"""A small blocking client of the Kubernetes API, for tests. It can be shared by threads."""

from __future__ import annotations

import contextlib
import http.client
import json
import ssl
import threading
from collections.abc import Iterator
from typing import Any, Final

from k8slite.api.status import ApiError, from_status
from k8slite.cluster.layout import Layout
from k8slite.lab.objects.requests import (
    DISCOVERY,
    JSON,
    Resource,
    UnknownResource,
    find_resource,
    resources_in,
)

__all__ = ["Resource", "Rest", "UnknownResource"]
__tracebackhide__ = True  # pytest then shows the line of the test that has failed

REQUEST_SECONDS: Final = 70.0
"""The timeout of a request, which is a little longer than the API server's own."""


class Rest:
    """The administrator's client of a cluster on this machine."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._lock = threading.Lock()
        self._idle: list[http.client.HTTPSConnection] = []
        self._tls: ssl.SSLContext | None = None
        self._resources: list[Resource] = []
        self._limit = threading.local()

    @contextlib.contextmanager
    def limited(self, seconds: float) -> Iterator[None]:
        """Set the timeout for this thread's requests within the block."""
        before = getattr(self._limit, "seconds", REQUEST_SECONDS)
        self._limit.seconds = seconds
        try:
            yield
        finally:
            self._limit.seconds = before

    def close(self) -> None:
        """Close the idle connections."""
        with self._lock:
            while self._idle:
                self._idle.pop().close()

    def request(
        self, method: str, path: str, body: Any = None, content_type: str = JSON, accept: str = JSON
    ) -> Any:
        """Return the response: parsed if it is JSON, else text. Raises ApiError, OSError."""
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": content_type, "Accept": accept, "User-Agent": "k8slite-test"}
        connection = self._connection()
        connection.timeout = getattr(self._limit, "seconds", REQUEST_SECONDS)
        if connection.sock is not None:
            connection.sock.settimeout(connection.timeout)
        try:
            connection.request(method, path, data, headers)
            response = connection.getresponse()
            content = response.read()
        except BaseException as error:
            connection.close()
            if isinstance(error, http.client.HTTPException):
                raise ConnectionError(f"{method} {path}: {error!r}") from error
            raise
        with self._lock:
            self._idle.append(connection)
        is_json = response.getheader("Content-Type", "").startswith(JSON)
        answer = json.loads(content) if is_json else content.decode(errors="replace")
        if response.status < 400:
            return answer
        if isinstance(answer, dict):
            raise from_status(answer, response.status)
        raise ApiError(response.status, response.reason, str(answer).strip())

    def _connection(self) -> http.client.HTTPSConnection:
        with self._lock:
            while self._idle:
                if _is_open(connection := self._idle.pop()):
                    return connection
                connection.close()
            if self._tls is None:
                pki = self._layout.pki
                self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                self._tls.load_verify_locations(pki / "ca.crt")
                self._tls.load_cert_chain(pki / "admin.crt", pki / "admin.key")
        host, port = self._layout.read()[1].api
        return http.client.HTTPSConnection(host, port, context=self._tls)

    def resources(self) -> list[Resource]:
        """Ask the server for all kinds, each group with its preferred version first."""
        documents = [self.request("GET", path, accept=DISCOVERY) for path in ("/api", "/apis")]
        self._resources = [each for document in documents for each in resources_in(document)]
        return self._resources

    def resource(self, name: str, api_version: str = "") -> Resource:
        """The kind with a name such as `deploy`, `Pod` or `widgets.example.com`.

        Raises UnknownResource.
        """
        try:
            return find_resource(self._resources, name, api_version)
        except UnknownResource:
            return find_resource(self.resources(), name, api_version)


def _is_open(connection: http.client.HTTPSConnection) -> bool:
    """Whether the server has left an idle connection open. A write must never be sent twice."""
    if connection.sock is None:
        return False
    connection.sock.setblocking(False)
    try:
        connection.sock.recv(1)
    except ssl.SSLWantReadError:
        return True
    except OSError:
        pass
    return False
