"""Servers that stand in for the world outside a cluster. Their sockets say which network."""

from __future__ import annotations

import contextlib
import http.server
import json
import socket
import socketserver
import threading

import dns.message
import dns.rrset


@contextlib.contextmanager
def serving(server):
    """Run a server in a thread. Its list `heard` has the paths or datagrams that it got."""
    server.heard = []
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    try:
        yield server
    finally:
        server.shutdown()
        server.server_close()


class _Web(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self._answer(b"reached\n")

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        response = {"uid": review.pop("request")["uid"], "allowed": True}
        self._answer(json.dumps({**review, "response": response}).encode())

    def _answer(self, body):
        self.server.heard.append(self.path.partition("?")[0])
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class _DualStack(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6
    allow_reuse_address = daemon_threads = True


def web_server(port=0, tls=None, host="::"):
    """An HTTP server that is also a webhook which allows everything."""
    server = (_DualStack if ":" in host else socketserver.TCPServer)((host, port), _Web)
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    return serving(server)


def name_server(host, port, records):
    """A DNS server. `records` has the address or the alias of each name."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            data, sock = self.request
            self.server.heard.append(data)
            query = dns.message.from_wire(data)
            response = dns.message.make_response(query, recursion_available=True)
            name = query.question[0].name.to_text()
            while (value := records.get(name)) and query.question[0].rdtype == dns.rdatatype.A:
                kind = "CNAME" if value in records else "A"
                response.answer.append(dns.rrset.from_text(name, 5, "IN", kind, value))
                name = value
            sock.sendto(response.to_wire(), self.client_address)

    return serving(socketserver.UDPServer((host, port), Handler))


def webhook(name, client, ca):
    """A webhook configuration for the ConfigMaps with the label `hook: NAME`."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"]}
    hook = {
        "name": f"{name}.example.com",
        "clientConfig": {**client, "caBundle": ca},
        "objectSelector": {"matchLabels": {"hook": name}},
        "rules": [{**rule, "resources": ["configmaps"]}],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": name},
        "webhooks": [hook],
    }


def hooked(name):
    metadata = {"generateName": "hooked-", "labels": {"hook": name}}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
