"""What the handshake program finds out about the server on a port."""

import contextlib
import io
import json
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


@contextlib.contextmanager
def serving(handler):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        server.socket.listen(64)
        server.handle_error = lambda *_: None  # the handshake closes its connections early
        thread = threading.Thread(target=server.serve_forever, args=[0.01])
        thread.start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
            thread.join()


@pytest.mark.parametrize(
    ("handler", "engine", "advice"),
    [(ProtectedRedis, "redis", "protected-mode no"), (EtcdWithoutGateway, "etcd", "grpc-gateway")],
)
def test_a_server_that_refuses_the_client_is_recognized(monkeypatch, handler, engine, advice):
    with serving(handler) as port:
        monkeypatch.setitem(handshake.PORTS, port, engine)
        assert advice in handshake.REFUSALS[handshake.protocol_of("127.0.0.1", port)]


def test_no_question_waits_for_the_timeout_of_another(monkeypatch, capsys):
    """Two ports stay silent until each has been asked as both Redis and RabbitMQ."""
    questions = threading.Barrier(4, timeout=handshake.TIMEOUT)

    class Waiting(socketserver.BaseRequestHandler):
        def handle(self):
            request = self.request.recv(4096)
            if b"PING" in request or b"AMQP" in request:
                questions.wait()
                self.request.sendall(b"RabbitMQ")

    with serving(Waiting) as first, serving(Waiting) as second:
        monkeypatch.setenv("K8SLITE_POD_IP", "127.0.0.1")
        monkeypatch.setattr(sys, "stdin", io.StringIO(json.dumps({"value": [first, second]})))
        handshake.main()
    assert json.loads(capsys.readouterr().out)["value"] == ["rabbitmq", "rabbitmq"]
