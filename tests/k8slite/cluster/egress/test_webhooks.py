"""Which webhooks the API server of a test's cluster calls."""

import base64
import os
import subprocess
import sys

import attrs
import pytest

from k8slite.api.status import ApiError
from k8slite.cluster.egress.own_servers import own_listeners, serves
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.lab.worlds.light.cluster import open_light
from tests.certificates import Authority
from tests.k8slite.cluster.egress.stand_ins import hooked, web_server, webhook
from tests.k8slite.kubelet.test_registry_settings import server_tls

pytestmark = pytest.mark.slow

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
STRANGER = """
import os, socket, sys
server = socket.create_server(("127.0.0.1", 0))
if os.fork():
    os._exit(0)
print(server.getsockname()[1], flush=True)
server.settimeout(0)
sys.stdin.read()
try:
    server.accept()
    print("called")
except BlockingIOError:
    print("not called")
"""


def stranger(**variables):
    """A server that has left its parent, like the user's own services. It ends with its input."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    process = subprocess.Popen([sys.executable, "-c", STRANGER], env=variables, **pipes)
    process.wait()
    return process


@pytest.mark.skipif(os.getpid() == 1, reason="process 1 adopts every server")
def test_only_the_tests_own_and_allowed_webhooks_are_called(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    authority = Authority(tmp_path / "pki")
    ca = base64.b64encode(authority.path.read_bytes()).decode()
    with (
        stranger() as users,
        web_server(tls=server_tls(authority), host="127.0.0.1") as own,
        open_light(allow_egress=["localhost:1", "127.0.0.0/8:2"]) as cluster,
    ):
        port = int(users.stdout.readline())

        def call(name, client):
            cluster.apply(webhook(name, client, ca))
            try:
                for _ in range(1000):  # until the API server has the configuration
                    cluster.request("POST", CONFIG_MAPS, hooked(name))
                    if f"/{name}" in own.heard:
                        return "called"
            except ApiError as error:
                return error.message

        assert call("own", {"url": f"https://localhost:{own.server_address[1]}/own"}) == "called"
        refusal = call("users", {"url": f"https://127.0.0.1:{port}"})
        assert f"no egress without --allow-egress=127.0.0.1:{port}" in refusal
        alias = {"type": "ExternalName", "externalName": "localhost"}
        cluster.apply(
            {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"}, "spec": alias}
        )
        refusal = call("alias", {"service": {"namespace": "default", "name": "a", "port": port}})
        assert f"--allow-egress=localhost:{port}" in refusal
        assert "connection refused" in call("by-name", {"url": "https://localhost:1"})
        assert "connection refused" in call("by-range", {"url": "https://localhost:2"})
        listed = f"127.0.0.1:{port} (from the API server), localhost:{port} (from the API server)"
        assert listed in cluster.diagnose()["blocked egress"]
        users.stdin.close()
        assert users.stdout.read() == "not called\n"


def test_a_server_that_has_left_its_parent_is_known_by_its_environment(tmp_path):
    layout, spec = Layout(tmp_path), ClusterSpec(name="one")
    with stranger(KUBECONFIG=str(layout.kubeconfig)) as server:
        port = int(server.stdout.readline())
        assert own_listeners(layout, spec, port) == ["127.0.0.1"]
        assert own_listeners(Layout(tmp_path / "other"), attrs.evolve(spec, name="two"), port) == []
        server.communicate()


def test_a_listener_on_all_addresses_serves_only_this_machines():
    assert serves("0.0.0.0", "127.0.0.5")
    assert serves("::", "127.0.0.1")
    assert not serves("0.0.0.0", "203.0.113.9")
    assert not serves("127.0.0.1", "127.0.0.5")
