"""Registries in the cluster and on the host, and the host's DNS name, on real nodes."""

import json
import re
import shutil
import socket
import subprocess

import pytest
import yaml

from k8slite.cluster.nodes.host_access import reachable_address
from k8slite.network.netlink import Rtnl
from tests.certificates import Authority
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_user_namespace import answer, pod
from tests.k8slite.kubelet.registry import FakeRegistry, open_registry
from tests.k8slite.kubelet.test_pull import LOWER
from tests.k8slite.kubelet.test_registry_settings import server_tls, write
from tests.ordinary import as_user, make_home
from tests.ports import free_port
from tests.waiting import PATIENCE_SECONDS, eventually

pytestmark = [
    pytest.mark.host_network,
    pytest.mark.long,
    pytest.mark.machine,
    pytest.mark.root,
    pytest.mark.slow,
    pytest.mark.tool("runc"),
    pytest.mark.tool("iptables-restore"),
]

DEFAULT = "/api/v1/namespaces/default"
HOST = "host.k8slite.internal"


@pytest.fixture(scope="module")
def opened():
    """A registry on the host's loopback interface, whose port pods are allowed to use."""
    with open_registry() as registry:
        registry.push("app", "1", [LOWER])
        yield registry


@pytest.fixture(
    scope="module",
    params=[
        ("rootless", "nftables"),
        pytest.param(("root", "iptables"), marks=pytest.mark.campaign),
        pytest.param(("root", "nftables"), marks=pytest.mark.campaign),
        pytest.param(("rootless", "iptables"), marks=pytest.mark.campaign),
    ],
    ids="-".join,
)
def made(request, opened):
    (user, proxy), home = request.param, make_home()
    try:
        with cluster(
            home / "clusters", "access", as_user(tun=True) if user != "root" else ()
        ) as made:
            flags = ["--control-planes", "1", "--nodes", "1", "--runtime", "oci", "--proxy", proxy]
            (home / "registry").mkdir()
            flags += ["--service-node-port-range", "1024-65535", "--mount", f"{home}/registry:ro"]
            made.must("up", "--detach", "--fast", *flags, "--host-loopback-ports", str(opened.port))
            yield made
    finally:
        shutil.rmtree(home)


def pull_result(made, name, image):
    """Start a pod, and return the message with which its image pull ends."""
    spec = {"restartPolicy": "Never", "containers": [{"name": "main", "image": image}]}
    made.get(f"{DEFAULT}/pods", {"metadata": {"name": name}, "spec": spec})

    def ended():
        events = made.get(f"{DEFAULT}/events?fieldSelector=involvedObject.name={name}")["items"]
        ends = ("Successfully pulled", "Failed to pull")
        return next((each["message"] for each in events if each["message"].startswith(ends)), "")

    return eventually(ended)


def serve_registry(made, ports):
    """Run a static registry as a pod, and return its Service's spec once it answers."""
    content, top = FakeRegistry(), made.home.parent / "registry"
    content.push("app", "1", [LOWER], Cmd=["inside"])
    for kind, files in (("manifests", content.manifests), ("blobs", content.blobs)):
        (top / "v2/app" / kind).mkdir(parents=True)
        for name, data in files.items():
            (top / "v2/app" / kind / name.removeprefix("app/")).write_bytes(data)
    subprocess.run(["chmod", "-R", "a+rX", top], check=True)
    volumes = [{"name": "files", "hostPath": {"path": str(top)}}]
    server = pod("registry", "httpd", "-f", "-p", "5000", "-h", "/files", volumes=volumes)
    mounts = [{"name": "files", "mountPath": "/files"}]
    server["spec"]["containers"][0] |= {"ports": ports, "volumeMounts": mounts}
    made.get(f"{DEFAULT}/pods", server)
    spec = {
        "type": "NodePort",
        "selector": {"app": "registry"},
        "ports": [{"port": 5000, "nodePort": free_port()}],
    }
    service = made.get(f"{DEFAULT}/services", {"metadata": {"name": "registry"}, "spec": spec})
    url = f"http://{service['spec']['clusterIP']}:5000/v2/app/manifests/1"
    answer(made, "waiter", f"until wget -qO- {url}; do sleep 0.2; done")
    return service["spec"]


def test_nodes_pull_from_the_cluster_and_from_the_host(made, opened):
    anywhere, loopback = free_port(), free_port()
    ports = [
        {"containerPort": 5000, "hostPort": anywhere},
        {"containerPort": 5000, "hostPort": loopback, "hostIP": "127.0.0.1"},
    ]
    service = serve_registry(made, ports)
    domains = {
        "node-port": f"localhost:{service['ports'][0]['nodePort']}",
        "host-port": f"registry.localhost:{anywhere}",
        "loopback-port": f"127.0.0.1:{loopback}",
        "cluster-ip": f"{service['clusterIP']}:5000",
        "on-host": f"localhost:{opened.port}",
    }
    for name, domain in domains.items():
        assert "Successfully pulled" in pull_result(made, name, f"{domain}/app:1")

    code, error = made.run("image", "pull", image := f"{domains['node-port']}/app:1")
    assert code == 1
    made.must("up", "--detach", *re.search("`(--publish .+?)`", error)[1].split())
    assert eventually(lambda: made.run("image", "pull", image)[0] == 0)


def reached(made, name, *ports):
    """Return the ports on which a pod gets an HTTP response from the host."""
    script = f"""
        until nslookup {HOST} >/dev/null 2>&1; do sleep 0.2; done
        for port in {" ".join(map(str, ports))}; do
            wget -qO- http://{HOST}:$port/v2/app/manifests/1 >/dev/null 2>&1 && echo $port
        done
    """
    return [int(port) for port in answer(made, name, script).split()]


def test_pods_reach_only_the_loopback_ports_that_were_opened(made, opened):
    with open_registry() as private:
        private.push("app", "1", [LOWER])
        assert reached(made, "before", opened.port, private.port) == [opened.port]
        config = yaml.safe_load(made.must("describe"))
        config["spec"]["hostLoopbackPorts"] = [private.port]
        (file := made.home.parent / "cluster.yaml").write_text(json.dumps(config))
        file.chmod(0o644)
        made.must("up", "--detach", "--config", str(file))
        url = f"http://{HOST}:{private.port}/v2/app/manifests/1"
        answer(made, "reopened", f"until wget -qO- {url}; do sleep 0.2; done")
        assert reached(made, "after", opened.port, private.port) == [private.port]


def test_the_flag_changes_the_loopback_ports_of_a_running_cluster(made):
    with open_registry() as server:
        server.push("app", "1", [LOWER])
        made.must("up", "--detach", "--host-loopback-ports", str(server.port))
        url = f"http://{HOST}:{server.port}/v2/app/manifests/1"
        assert "layers" in answer(made, "flag", f"until wget -qO- {url}; do sleep 0.2; done")
    assert made.run("up", "--detach", "--host-loopback-ports", "http")[0] == 2
    made.must("up", "--detach", "--host-loopback-ports", "")
    assert not made.layout.read()[0].host_loopback_ports


@pytest.mark.tool("slirp4netns")
def test_pods_reach_a_server_that_listens_on_all_addresses(made):
    with Rtnl() as host:
        if not reachable_address([each.ip for each in host.addresses()], ()):
            pytest.skip("this machine has only loopback addresses")
    with socket.create_server(("", 0)) as server:
        script = f"until nc {HOST} {server.getsockname()[1]}; do sleep 0.2; done"
        made.get(f"{DEFAULT}/pods", pod("client", "sh", "-c", script))
        server.settimeout(PATIENCE_SECONDS)
        client, (source, _) = server.accept()
        client.close()
    assert not source.startswith("127."), "servers often trust loopback clients"


@pytest.mark.campaign
@pytest.mark.tool("containerd")
def test_containerd_uses_a_mirrors_ca_and_login_without_a_restart(tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_REGISTRY_CONFIG", str(tmp_path / "certs.d"))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    authority, origin = Authority(tmp_path / "pki"), f"localhost:{free_port()}"
    with (
        open_registry(server_tls(authority), auth="basic") as mirror,
        open_registry() as plain,
        cluster(tmp_path / "home", "mirrored") as made,
    ):
        mirror.push("app", "1", [LOWER])
        plain.push("app", "1", [LOWER])
        flags = ["--control-planes", "1", "--nodes", "1", "--runtime", "cri"]
        made.must(
            "up", "--detach", "--fast", *flags, "--registry-mirrors", f"{origin}={mirror.domain}"
        )
        assert "Failed to pull" in pull_result(made, "before", f"{origin}/app:2")
        assert mirror.asked == []
        write(tmp_path / "certs.d" / mirror.domain / "ca.crt", authority.path.read_text())
        auths = {mirror.domain: {"username": "ann", "password": "secret"}}
        write(tmp_path / "config.json", json.dumps({"auths": auths}))
        assert "Successfully" in pull_result(made, "after", f"{origin}/app:1")
        assert "Successfully" in pull_result(made, "plain", f"localhost:{plain.port}/app:1")
