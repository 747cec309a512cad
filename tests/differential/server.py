"""Asks one API server."""

from __future__ import annotations

import re
import time

import orjson

from k8slite.bench.clusters import Api
from tests.differential.answers import facts
from tests.differential.requests import Request
from tests.differential.webhook import Webhook

PATIENCE_SECONDS = 60
GET_CONDITIONS = ("/flowschemas", "/customresourcedefinitions")


class Server:
    def __init__(self, api: Api) -> None:
        self._connection = api.connect()
        self._headers = {**api.target.headers(), "User-Agent": "test"}
        self._webhook = Webhook()
        self._uid = b""

    def close(self) -> None:
        self._connection.close()
        self._webhook.close()

    def ask(self, request: Request) -> set[str]:
        status, body, warnings = self.send(self.with_version(request))
        if request.method == "GET" and (uid := re.search(b'"uid":"(.*?)"', body)):
            self._uid = uid[1]
        for placeholder, value in self._webhook.placeholders.items():
            body = body.replace(value, placeholder)
        answer = facts(status, body, warnings)
        if asked := self._webhook.asked:
            answer |= {
                f"asked{each}" for each in facts(200, orjson.dumps(asked), ()) if "=" in each
            }
            asked.clear()
        if request.path.endswith(GET_CONDITIONS) and "status 201" in answer:
            self._wait_for_conditions(f"{request.path}/{request.body['metadata']['name']}")
        return answer

    def with_version(self, request: Request) -> Request:
        """A PUT that names no resourceVersion gets the current one, which some kinds require."""
        if request.method != "PUT":
            return request
        stored = orjson.loads(self.send(Request("", "GET", request.path.partition("?")[0]))[1])
        version = stored["metadata"].get("resourceVersion")
        metadata = {"resourceVersion": version, **request.body.get("metadata", {})}
        return request._replace(body={**request.body, "metadata": metadata})

    def _wait_for_conditions(self, path: str) -> None:
        """The server adds them a moment later, and the next answers would depend on when."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while b'"conditions":[' not in self.send(Request("", "GET", path))[1]:
            assert time.monotonic() < deadline, f"{path} gets no conditions"

    def send(self, request: Request) -> tuple[int, bytes, list[str]]:
        _, method, path, body, media, user = request
        data = body if isinstance(body, str | None) else orjson.dumps(body)
        headers = {**self._headers, "Accept" if method == "GET" else "Content-Type": media}
        if isinstance(data, bytes):
            for placeholder, value in {
                **self._webhook.placeholders,
                b"LAST_UID": self._uid,
            }.items():
                data = data.replace(placeholder, value)
        if user:
            headers["Impersonate-User"] = user
        if user.startswith("system:node:"):
            headers["Impersonate-Group"] = "system:nodes"
        try:
            self._connection.request(method, path, data, headers)
            answer = self._connection.getresponse()
        except OSError:  # kube-apiserver drops the connection after a panic
            self._connection.close()
            return 0, b"", []
        return answer.status, answer.read(), answer.headers.get_all("Warning") or []
