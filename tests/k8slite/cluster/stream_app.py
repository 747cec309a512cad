"""A streaming HTTP server and its clients, which run in pods and use only the standard library.

The clients set no timeouts or keepalives, so they hang unless TCP tells them what has happened.
"""

import contextlib
import http.client
import http.server
import itertools
import json
import os
import ssl
import sys
import threading
import time
from pathlib import Path

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
WATCH = "/apis/coordination.k8s.io/v1/leases?watch=1"


class Stream(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with contextlib.suppress(OSError):
            self.send_response_only(200)
            self.end_headers()
            for _ in range(10) if "timeoutSeconds" in self.path else itertools.count():
                self.wfile.write(b"event\n")
                time.sleep(0.1)


def follow(connection, closer, heard, name):
    token = (ACCOUNT / "token").read_text()
    headers = {"Authorization": f"Bearer {token}", "Connection": "close"}
    path = WATCH + ("&timeoutSeconds=2" if closer == "server" else "")
    while True:
        with contextlib.suppress(OSError, http.client.HTTPException):
            connection.request("GET", path, headers=headers)
            with connection.getresponse() as response:
                while response.status == 200 and response.readline():
                    heard[name] = time.time()
                    if closer == "client":
                        time.sleep(1)
                        break
        connection.close()
        time.sleep(0.3)


def run_clients(service):
    """Keep printing when each client last received an event."""
    tls, heard = ssl.create_default_context(cafile=ACCOUNT / "ca.crt"), {}
    for number, closer in itertools.product(range(3), ("nobody", "server", "client")):
        api = http.client.HTTPSConnection(os.environ["KUBERNETES_SERVICE_HOST"], context=tls)
        for peer, connection in (("api", api), ("pod", http.client.HTTPConnection(service))):
            name = f"{peer} {number}, closed by {closer}"
            heard[name] = 0
            threading.Thread(target=follow, args=(connection, closer, heard, name)).start()
        time.sleep(0.75)  # so that a fault meets connections in different states
    while True:
        sys.stdout.write(json.dumps(heard) + "\n")
        sys.stdout.flush()
        time.sleep(0.2)


if __name__ == "__main__":
    if service := os.environ.get("SERVICE"):
        run_clients(service)
    else:
        # An overflowing accept queue would lose connections without any fault.
        http.server.ThreadingHTTPServer.request_queue_size = 128
        http.server.ThreadingHTTPServer(("", 8080), Stream).serve_forever()
