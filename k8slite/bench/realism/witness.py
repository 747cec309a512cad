"""Ordinary programs for pods, which print a line of JSON for each thing that they attempt.

    witness.py operator     holds a Lease as controller-runtime does, and creates ConfigMaps
    witness.py web          serves HTTP and, like many services, exits at once on SIGTERM
    witness.py load HOST    sends 50 requests a second, each on a new connection
    witness.py reader FILE  says how late it sees the time that is written to a mounted ConfigMap

The operator sends all requests through `kubectl proxy`. So they share one HTTP/2 connection of
client-go, with its own pings and reconnection, and nobody needs a Go compiler. This file runs in a
container, and imports only the standard library.
"""

from __future__ import annotations

import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final

PROXY: Final = "127.0.0.1:8001"
LEASES: Final = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
CONFIG_MAPS: Final = "/api/v1/namespaces/default/configmaps"
RENEW_SECONDS, RETRY_SECONDS = 10.0, 2.0
WRITE_SECONDS, WRITE_PERIOD = 15.0, 0.4
HTTP_SECONDS, HTTP_PERIOD = 2.0, 0.02


def record(kind: str, began: float, error: str = "") -> None:
    line = {"kind": kind, "began": began, "seconds": time.time() - began, "error": error}
    os.write(1, f"{json.dumps(line)}\n".encode())


def request(server: str, method: str, path: str, seconds: float, body: Any = None) -> str:
    """Send a request, and return its error or ""."""
    content = "application/apply-patch+yaml" if method == "PATCH" else "application/json"
    try:
        with closing(http.client.HTTPConnection(server, timeout=seconds)) as connection:
            connection.request(method, path, body and json.dumps(body), {"Content-Type": content})
            response = connection.getresponse()
            text = response.read().decode()
    except TimeoutError:
        return "client timeout"
    except (OSError, http.client.HTTPException) as error:
        return str(error)
    if response.status < 300:
        return ""
    with suppress(ValueError, LookupError):
        return str(json.loads(text)["message"])
    return text.strip() or f"status {response.status}"


def every(period: float, work: Callable[[], object]) -> None:
    while True:
        began = time.monotonic()
        work()
        time.sleep(max(0.0, began + period - time.monotonic()))


def operator() -> None:
    name = socket.gethostname()

    def write() -> None:
        began = time.time()
        body = {"metadata": {"generateName": name}}
        record("request", began, request(PROXY, "POST", CONFIG_MAPS, WRITE_SECONDS, body))

    def renew(seconds: float) -> str:
        now = time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())
        spec = {"holderIdentity": name, "leaseDurationSeconds": 15, "renewTime": now}
        lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "spec": spec}
        lease["metadata"] = {"name": name}
        path = f"{LEASES}/{name}?fieldManager=witness"
        return request(PROXY, "PATCH", path, min(seconds, RENEW_SECONDS / 2), lease)

    def keeps_lease() -> bool:
        deadline = time.monotonic() + RENEW_SECONDS
        while (left := deadline - time.monotonic()) > 0:
            has_failed = renew(left)
            time.sleep(RETRY_SECONDS)
            if not has_failed:
                return True
        return False

    def acquire() -> None:
        while renew(RENEW_SECONDS):
            time.sleep(RETRY_SECONDS / 2)

    subprocess.Popen(["kubectl", "proxy"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    acquire()
    threading.Thread(target=every, args=(WRITE_PERIOD, write)).start()
    threading.Thread(target=web).start()  # for the readiness probe
    while True:
        if not keeps_lease():
            record("lease", time.time(), "leader election lost")
            acquire()


def web() -> None:
    with socket.create_server(("", 8080)) as listener:
        while True:
            with suppress(OSError), listener.accept()[0] as connection:
                connection.settimeout(HTTP_SECONDS)
                connection.recv(4096)
                connection.sendall(b"HTTP/1.0 200 OK\r\n\r\n")


def load(host: str) -> None:
    def get() -> None:
        record("request", time.time(), request(f"{host}:8080", "GET", "/", HTTP_SECONDS))

    threading.Thread(target=web).start()
    every(HTTP_PERIOD, lambda: threading.Thread(target=get).start())


def reader(file: str) -> None:
    threading.Thread(target=web).start()
    while not (written := Path(file).read_text()):
        time.sleep(0.2)
    record("request", float(written))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    globals()[sys.argv[1]](*sys.argv[2:])
