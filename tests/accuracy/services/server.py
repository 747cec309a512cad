"""A web server with switchable bugs. It runs on its own, or under gunicorn as `server:app`."""

import os
import signal
import socket
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

LATENCY = float(os.environ["LATENCY"])
WARM_AT = time.monotonic() + float(os.environ["WARM_UP"])
CLIENT = os.environ["CLIENT"]
"""How it uses the dependency: "", "good", "optional", "pins-address" or "no-timeout"."""
NAMESPACE = Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace").read_text()
DB = (f"db.{NAMESPACE}.svc.cluster.local.", 6379)
"""An absolute name, because a lookup that leaves the cluster ignores the socket's timeout."""
PING = b"PING\r\n"

stopping = threading.Event()
pinned = []
lock = threading.Lock()


def ping():
    """Call the dependency. Raises OSError."""
    if CLIENT == "no-timeout":
        return ping_on_shared_connection()
    with socket.create_connection(pinned[0] if pinned else DB, 1.5) as connection:
        if CLIENT == "pins-address":
            pinned[:] = [connection.getpeername()]
        connection.sendall(PING)
        return connection.recv(100)


def ping_on_shared_connection():
    if not lock.acquire(timeout=2):
        raise TimeoutError
    try:
        connection = pinned.pop() if pinned else socket.create_connection(DB, 1.5)
        connection.settimeout(None)
        connection.sendall(PING)
        if answer := connection.recv(100):
            pinned.append(connection)
        return answer
    finally:
        lock.release()


def status_of(path):
    if time.monotonic() < WARM_AT:
        return 503
    if path == "/healthz":
        return 200
    time.sleep(LATENCY)
    try:
        works = not CLIENT or ping()
    except OSError:
        works = False
    return 200 if works or (CLIENT == "optional" and path != "/deep") else 500


def app(environ, start_response):
    start_response(f"{status_of(environ['PATH_INFO'])} Status", [("Content-Length", "0")])
    return []


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    timeout = 2  # for an idle connection

    def do_GET(self):
        self.send_response_only(status_of(self.path))
        self.send_header("Content-Length", "0")
        if stopping.is_set():
            self.send_header("Connection", "close")
        self.end_headers()


class Server(ThreadingHTTPServer):
    daemon_threads = False
    request_queue_size = 128


def stop(*_):
    if not os.environ["GRACEFUL"]:
        os._exit(0)
    stopping.set()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, stop)
    with Server(("", int(os.environ["PORT"])), Handler) as server:
        if os.environ["TLS"]:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(os.environ["TLS"])
            server.socket = tls.wrap_socket(server.socket, True, do_handshake_on_connect=False)
        server.timeout = 0.05
        while not stopping.is_set():
            server.handle_request()
