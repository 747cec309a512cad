"""An admission webhook that keeps what it is asked, and answers what the object tells it to.

At the path /NAME, the object's annotation NAME holds fields of the response, as YAML.
"""

from __future__ import annotations

import base64
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import orjson
import yaml

from tests.certificates import Authority


class Webhook(ThreadingHTTPServer):
    """Serves until `close`. `asked`: the requests at each path, except the API server's own."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        with tempfile.TemporaryDirectory() as folder:
            authority = Authority(Path(folder))
            context = authority.tls("hook", require_client=False).server
            bundle = base64.b64encode(authority.path.read_bytes())
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.placeholders = {
            b"HOOK_CA": bundle,
            b"HOOK": b"https://127.0.0.1:%d" % self.server_port,
        }
        self.asked: dict[str, list[Any]] = {}
        threading.Thread(target=self.serve_forever).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: Webhook

    def do_POST(self) -> None:
        review = orjson.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request, name = review.pop("request"), self.path[1:].partition("?")[0]
        if request["userInfo"]["username"] != "system:apiserver":
            self.server.asked.setdefault(name, []).append(request)
        metadata = (request["object"] or request["oldObject"]).get("metadata", {})
        told = yaml.safe_load(metadata.get("annotations", {}).get(name, "{}"))
        if "patch" in told:
            patch = base64.b64encode(orjson.dumps(told["patch"])).decode()
            told = {"patchType": "JSONPatch", **told, "patch": patch}
        response = {"uid": request["uid"], "allowed": True, **told}
        body = orjson.dumps({**review, "response": response})
        head = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: application/json\r\n"
        self.wfile.write(b"%bContent-Length: %d\r\n\r\n%b" % (head, len(body), body))
