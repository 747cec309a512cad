"""Operators get the calls of webhooks that name a Service, and ports and files of their own."""

import os
import shutil
import socket
import struct
import subprocess
import sys

import pytest

from k8slite.lab.worlds.fixtures import surroundings
from k8slite.lab.worlds.fixtures.isolation import namespaces
from k8slite.testing import ApiError, WaitFailed, open_light
from tests.ordinary import UID, as_user, make_home

pytestmark = pytest.mark.slow
isolating = pytest.mark.skipif("namespaces.why_no_namespaces()", reason="needs user namespaces")

DENYING = """
import http.server, json, ssl, sys, tempfile
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        response = {"uid": review["request"]["uid"], "status": {"message": sys.argv[1]}}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({**review, "response": response}).encode())
directory = tempfile.gettempdir() + "/k8s-webhook-server/serving-certs"
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(directory + "/tls.crt", directory + "/tls.key")
server = http.server.HTTPServer(("127.0.0.1", int(sys.argv[2])), Handler)
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"""


def denying(message, port=9443):
    return [sys.executable, "-c", DENYING, message, str(port)]


def configuration(name, **client):
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["secrets"]}
    webhook = {
        "name": "hook.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "objectSelector": {"matchLabels": {"for": name}},
        "rules": [rule],
        "clientConfig": client or {"service": {"namespace": "default", "name": name}},
    }
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": name},
        "webhooks": [webhook],
    }


def refusal(cluster, name):
    metadata = {"name": "a", "labels": {"for": name}}
    with pytest.raises(ApiError) as caught:
        cluster.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata})
    return caught.value.message


@pytest.fixture
def cluster():
    with open_light() as opened:
        opened.apply(configuration("a"))
        yield opened


@pytest.mark.long
@isolating
def test_operators_with_one_port_each_get_their_webhooks(cluster):
    first = cluster.run_operator(denying("first"))
    cluster.apply(configuration("b"))
    cluster.run_operator(denying("second"))
    assert refusal(cluster, "a").endswith("first")
    assert refusal(cluster, "b").endswith("second")

    replica = cluster.run_operator(denying("replica"), webhooks=["default/a"])
    assert refusal(cluster, "a").endswith("replica")
    replica.pause()
    assert refusal(cluster, "a").endswith("first")
    replica.close()
    first.kill()
    assert refusal(cluster, "a").endswith("the operator does not listen")
    first.start()
    first.wait_for_webhooks()
    assert refusal(cluster, "a").endswith("first")


@isolating
def test_a_url_on_loopback_leads_into_the_namespace(cluster):
    cluster.apply(configuration("url", url="https://localhost:9443/"))
    cluster.run_operator(denying("first"))
    assert "certificate" in refusal(cluster, "url").lower()  # reached, and verified as ever


def test_without_namespaces_it_listens_on_the_machine(cluster, monkeypatch):
    def refuse(*_):
        raise namespaces.CannotIsolate("forbidden")

    monkeypatch.setattr(surroundings, "open_namespaces", refuse)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    spec = {"selector": {"app": "a"}, "ports": [{"port": 443, "targetPort": port}]}
    cluster.apply({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": spec})
    cluster.run_operator(denying("plain", port))
    assert refusal(cluster, "a").endswith("plain")
    with pytest.raises(OSError, match="forbidden"):
        cluster.run_operator("true", isolated=True)


def test_an_operator_that_cannot_start_is_explained(cluster):
    with pytest.raises(WaitFailed, match=r"exit code 1: .*No such file.*--webhook-cert-path"):
        cluster.run_operator("cat /certs/tls.crt", env={"LC_ALL": "C"})
    with pytest.raises(FileNotFoundError, match="bin/manager is no executable file"):
        cluster.run_operator("bin/manager")
    cluster.run_operator("sleep 100", wait=False)
    assert "does not listen on port 9443" in str(cluster.diagnose())


INSIDE = """
import os, socket, sys
socket.create_server(("", 8081))
print(os.getuid(), os.getcwd(), *(open(f"{each}/file").read() for each in sys.argv[2:]), flush=True)
try:
    socket.create_connection(("localhost", int(sys.argv[1]))).recv(1)
except ConnectionResetError:
    print("reset")
"""
OUTSIDE = """
import pathlib, subprocess, sys
from k8slite.lab.worlds.fixtures.isolation.namespaces import open_namespaces, why_no_namespaces
here = pathlib.Path.cwd()
(here / "file").write_text("mounted")
if why_no_namespaces():
    sys.exit(77)
with open_namespaces(here, dict.fromkeys(sys.argv[3:], here), [8081]) as opened:
    subprocess.run([*opened.prefix, sys.executable, "-c", *sys.argv[1:]])
"""


@isolating
@pytest.mark.machine
@pytest.mark.parametrize("is_ordinary", [False, True])
def test_namespaces_keep_the_user_and_the_machine_as_they_are(is_ordinary):
    home, prefix = make_home(), as_user() if is_ordinary else ()
    targets = [f"/tmp/{home.name}-mounted", f"/var/run/{home.name}/below"]
    try:
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(60)
            arguments = INSIDE, str(server.getsockname()[1]), *targets
            command = [*prefix, sys.executable, "-c", OUTSIDE, *arguments]
            with subprocess.Popen(command, cwd=home, stdout=subprocess.PIPE, text=True) as process:
                if not (first := process.stdout.readline()) and process.wait() == 77:
                    pytest.skip("needs user namespaces")
                with server.accept()[0] as connection:
                    connection.setsockopt(
                        socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
                    )
                assert first.split() == [
                    str(UID if prefix else os.getuid()),
                    str(home),
                    "mounted",
                    "mounted",
                ]
                assert process.stdout.read() == "reset\n"
    finally:
        shutil.rmtree(home)
    assert not any(map(os.path.exists, targets))
