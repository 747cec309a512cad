"""What the handshake program finds out about the server on a port."""

import socketserver
import subprocess
import sys
import threading

import pytest

from k8slite.lab.engines.directories import directories_of
from k8slite.lab.kits.database.suite import handshake

SERVER = """
import socket, sys
files = [open(name, "w") for name in sys.argv[1:]]
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
sys.stdin.read()
"""


@pytest.mark.parametrize(
    ("files", "link", "expected"),
    [
        (["backups/dump.sql"], "", ["work"]),
        ([], "../log", ["log", "work"]),
        (["log/binlog.000002", "work/ibdata1"], "", ["log", "work"]),
        (["log/0-0.wal", "snap/db"], "", ["log", "snap"]),
    ],
    ids=["redis", "postgresql", "mysql", "etcd"],
)
def test_only_the_directories_of_data_and_log_are_found(tmp_path, files, link, expected):
    root = tmp_path.resolve()
    for name in ("work", "log", "snap", "backups"):
        (root / name).mkdir()
    if link:
        (root / "work" / "pg_wal").symlink_to(link)
    command = [sys.executable, "-c", SERVER, *(root / name for name in files)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=root / "work", **pipes) as server:
        port = int(server.stdout.readline())
        assert directories_of(port) == [str(root / name) for name in expected]


class ProtectedRedis(socketserver.BaseRequestHandler):
    def handle(self):
        self.request.sendall(b"-DENIED Redis is running in protected mode\r\n")
        self.request.recv(4096)


class EtcdWithoutGateway(socketserver.BaseRequestHandler):
    def handle(self):
        is_version = self.request.recv(4096).startswith(b"GET /version")
        version = b'HTTP/1.0 200 OK\r\n\r\n{"etcdserver":"3.4.23"}'
        self.request.sendall(version if is_version else b"HTTP/1.0 404 Not Found\r\n\r\n")


@pytest.mark.parametrize(
    ("handler", "engine", "advice"),
    [(ProtectedRedis, "redis", "protected-mode no"), (EtcdWithoutGateway, "etcd", "grpc-gateway")],
)
def test_a_server_that_refuses_the_client_is_recognized(monkeypatch, handler, engine, advice):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        server.handle_error = lambda *_: None  # the handshake closes its connections early
        monkeypatch.setitem(handshake.PORTS, server.server_address[1], engine)
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        try:
            assert advice in handshake.REFUSALS[handshake.protocol_of(*server.server_address)]
        finally:
            server.shutdown()
            thread.join()
