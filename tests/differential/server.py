"""Asks one API server."""

from __future__ import annotations

import orjson

from bench.cluster.clusters import Api
from tests.differential.answers import facts
from tests.differential.requests import Request


class Server:
    def __init__(self, api: Api) -> None:
        self._connection = api.connect()
        self._headers = {**api.target.headers(), "User-Agent": "test"}

    def close(self) -> None:
        self._connection.close()

    def ask(self, request: Request) -> set[str]:
        """A PUT that names no resourceVersion gets the current one, which some kinds require."""
        if request.method == "PUT":
            stored = orjson.loads(self._send(Request("", "GET", request.path.partition("?")[0]))[1])
            version = stored["metadata"].get("resourceVersion")
            metadata = {"resourceVersion": version, **request.body.get("metadata", {})}
            request = request._replace(body={**request.body, "metadata": metadata})
        return facts(*self._send(request))

    def _send(self, request: Request) -> tuple[int, bytes, list[str]]:
        _, method, path, body, media = request
        data = body if isinstance(body, str | None) else orjson.dumps(body)
        headers = {**self._headers, "Accept" if method == "GET" else "Content-Type": media}
        try:
            self._connection.request(method, path, data, headers)
            answer = self._connection.getresponse()
        except OSError:  # kube-apiserver drops the connection after a panic
            self.close()
            return 0, b"", []
        return answer.status, answer.read(), answer.headers.get_all("Warning") or []
