"""A container registry in a thread, which supports pulls and simulates faults.

`faults` names its errors: "cut" breaks each connection in the middle of a blob once, "ranges"
ignores range requests, "redirect" serves blobs from elsewhere, "damage" changes a byte of each
layer, "busy" answers 503 to the first request for each path.
"""

from __future__ import annotations

import base64
import contextlib
import json
import socket
import socketserver
import ssl
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

import attrs

from tests.k8slite.kubelet.archives import config_of, digest

MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
TOKEN = "a-token-for-one-repository"


@attrs.define
class FakeRegistry:
    """`manifests` by "REPOSITORY/REFERENCE", `blobs` by digest; `asked` lists all request lines."""

    auth: str = ""
    user: str = "ann"
    password: str = "secret"
    faults: frozenset[str] = frozenset()
    manifests: dict[str, bytes] = attrs.field(factory=dict)
    blobs: dict[str, bytes] = attrs.field(factory=dict)
    asked: list[str] = attrs.field(factory=list)
    seen: set[str] = attrs.field(factory=set)
    port: int = 0
    scheme: str = "http"
    challenges: str = "{}"
    """The lines of WWW-Authenticate, with `{}` for the one that works."""
    script: Any = lambda method, path, headers: None
    """May return the status and headers of a response, instead of the usual one."""
    bytes_per_request: int = 0
    """If not 0, connections break after so many bytes of a blob."""

    @property
    def domain(self) -> str:
        return f"127.0.0.1:{self.port}"

    def push(self, repository: str, tag: str, layers: list[bytes], **config: Any) -> str:
        """Add an image with these layers; returns the digest of its manifest."""
        document = config_of(layers, **config)
        manifest = json.dumps(
            {
                "schemaVersion": 2,
                "config": _descriptor(document, "container.image.v1+json"),
                "layers": [_descriptor(each, "image.rootfs.diff.tar") for each in layers],
            }
        ).encode()
        self.blobs.update({digest(each): each for each in (document, *layers)})
        return self.put(repository, tag, manifest)

    def push_index(self, repository: str, tag: str, platforms: dict[str, str]) -> str:
        """Add an index of manifests by architecture."""
        entries = [
            {"digest": each, "platform": {"architecture": name, "os": "linux"}}
            for name, each in platforms.items()
        ]
        body = json.dumps({"schemaVersion": 2, "manifests": entries}).encode()
        return self.put(repository, tag, body)

    def put(self, repository: str, tag: str, manifest: bytes) -> str:
        for reference in (tag, digest(manifest)):
            self.manifests[f"{repository}/{reference}"] = manifest
        return digest(manifest)

    def count(self, part: str) -> int:
        return sum(part in line for line in self.asked)


def refuse_logins(registry: FakeRegistry, status: int) -> None:
    """Make a registry public, with a token server that refuses every password."""

    def answer(method, path, headers):
        if path == "/token":
            return (status, {}) if method == "POST" or "Authorization" in headers else None
        if "Authorization" not in headers:
            return 401, {"WWW-Authenticate": f'Bearer realm="http://{registry.domain}/token"'}
        return None

    registry.auth, registry.script = "", answer


def _descriptor(content: bytes, kind: str) -> dict[str, Any]:
    media = f"application/vnd.docker.{kind}"
    return {"mediaType": media, "digest": digest(content), "size": len(content)}


def _handler(registry: FakeRegistry) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def log_message(self, format: str, *args: Any) -> None:  # noqa: A002
            pass

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            registry.asked.append(f"POST {self.path} {body}")
            fields = parse_qs(body)
            if scripted := registry.script(self.command, self.path, self.headers):
                self.answer(scripted[0], b"", scripted[1])
            elif fields.get("refresh_token") == [registry.password]:
                self.answer(200, json.dumps({"access_token": TOKEN}).encode())
            else:
                self.refuse(401, "UNAUTHORIZED", "who are you")

        def do_HEAD(self) -> None:
            self.do_GET()

        def do_GET(self) -> None:
            registry.asked.append(f"{self.command} {self.path}")
            path = urlsplit(self.path).path
            if scripted := registry.script(self.command, path, self.headers):
                self.answer(scripted[0], b"", scripted[1])
            elif path == "/token":
                self.token()
            elif path.startswith("/elsewhere/"):
                assert "Authorization" not in self.headers or registry.auth == ""
                self.blob(path.removeprefix("/elsewhere/"))
            elif not self.is_let_in():
                scope = f'scope="repository:{path.split("/")[2]}:pull"'
                how = {
                    "basic": 'Basic realm="here"',
                    "bearer": f'Bearer realm="{registry.scheme}://{registry.domain}/token",{scope}',
                }
                headers = {"WWW-Authenticate": registry.challenges.format(how[registry.auth])}
                self.refuse(401, "UNAUTHORIZED", "authentication required", headers)
            elif "busy" in registry.faults and path not in registry.seen:
                registry.seen.add(path)
                self.refuse(503, "UNAVAILABLE", "later")
            else:
                self.content(path)

        def content(self, path: str) -> None:
            repository, kind, reference = path.removeprefix("/v2/").rsplit("/", 2)
            if kind == "manifests":
                body = registry.manifests.get(f"{repository}/{reference}")
                if body is None:
                    self.refuse(404, "MANIFEST_UNKNOWN", "manifest unknown")
                else:
                    told = {"Docker-Content-Digest": digest(body), "Content-Type": MANIFEST}
                    self.answer(200, body, told)
            elif "redirect" in registry.faults:
                where = f"http://localhost:{registry.port}/elsewhere/{reference}"
                self.answer(307, b"", {"Location": where})
            else:
                self.blob(reference)

        def blob(self, reference: str) -> None:
            body = registry.blobs.get(reference)
            if body is None:
                self.refuse(404, "BLOB_UNKNOWN", "blob unknown")
                return
            if "damage" in registry.faults and body[:1] != b"{":
                body = body[:-1] + bytes([body[-1] ^ 1])
            start = 0
            if "Range" in self.headers and "ranges" not in registry.faults:
                start = int(self.headers["Range"].removeprefix("bytes=").removesuffix("-"))
            if 0 < registry.bytes_per_request < len(body) - start:
                self.send_response(206 if start else 200)
                self.send_header("Content-Length", str(len(body) - start))
                self.end_headers()
                self.wfile.write(body[start : start + registry.bytes_per_request])
                self.close_connection = True
                return
            if "cut" in registry.faults and reference not in registry.seen:
                registry.seen.add(reference)
                self.send_response(200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body[: len(body) // 2])
                self.close_connection = True
                return
            self.answer(206 if start else 200, body[start:])

        def token(self) -> None:
            own = base64.b64encode(f"{registry.user}:{registry.password}".encode()).decode()
            if self.headers.get("Authorization") == f"Basic {own}":
                self.answer(200, json.dumps({"token": TOKEN}).encode())
            else:
                self.answer(200, json.dumps({"token": "of-nobody"}).encode())

        def is_let_in(self) -> bool:
            given = self.headers.get("Authorization", "")
            own = base64.b64encode(f"{registry.user}:{registry.password}".encode()).decode()
            wanted = {"": given, "basic": f"Basic {own}", "bearer": f"Bearer {TOKEN}"}
            return given == wanted[registry.auth]

        def refuse(
            self, status: int, code: str, message: str, headers: dict[str, str] | None = None
        ) -> None:
            body = json.dumps({"errors": [{"code": code, "message": message}]}).encode()
            self.answer(status, body, headers)

        def answer(self, status: int, body: bytes, headers: dict[str, str] | None = None) -> None:
            self.send_response(status)
            for name, value in (headers or {}).items():
                for line in value.split("\n"):  # Each line is a field of its own.
                    self.send_header(name, line)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body)

    return Handler


class _Server(ThreadingHTTPServer):
    tls: ssl.SSLContext | None = None

    def finish_request(self, request: Any, client_address: Any) -> None:
        if self.tls is None:
            super().finish_request(request, client_address)
            return
        with contextlib.suppress(OSError):
            try:
                with self.tls.wrap_socket(request.dup(), server_side=True) as secure:
                    super().finish_request(secure, client_address)
            except ssl.SSLError:
                while request.recv(4096):  # A reset could overtake the TLS alert.
                    pass


class _UnixServer(_Server):
    address_family = socket.AF_UNIX
    server_bind = socketserver.TCPServer.server_bind  # HTTPServer's own looks up a host name.


@contextlib.contextmanager
def open_registry(
    tls: ssl.SSLContext | None = None, path: str = "", **how: Any
) -> Iterator[FakeRegistry]:
    """Serve a registry on a loopback port, or else at the Unix socket `path`."""
    registry = FakeRegistry(**how)
    handler = _handler(registry)
    server = _UnixServer(path, handler) if path else _Server(("127.0.0.1", 0), handler)
    if tls is not None:
        server.tls = tls
        registry.scheme = "https"
    server.daemon_threads = True
    registry.port = 0 if path else server.server_address[1]
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02})
    thread.start()
    try:
        yield registry
    finally:
        server.shutdown()
        server.server_close()
        thread.join()
