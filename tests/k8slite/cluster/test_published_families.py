"""Published ports of a cluster with dual stack lead to the IP family that serves them."""

import socket

import pytest

from k8slite.cluster.nodes.publishing import Objects, destinations
from k8slite.cluster.settings.ports import parse_port
from tests.k8slite.cluster.real import cluster
from tests.k8slite.cluster.test_user_namespace import fetch, pod
from tests.ports import free_port
from tests.waiting import eventually

ADDRESSES = [{"type": "InternalIP", "address": each} for each in ("10.0.0.1", "fd00::1")]
NODE = {"metadata": {"name": "n"}, "status": {"addresses": ADDRESSES}}


@pytest.mark.parametrize(
    ("families", "wanted"),
    [(["IPv4"], "10.0.0.1"), (["IPv6"], "fd00::1"), (["IPv6", "IPv4"], "10.0.0.1")],
)
def test_a_port_leads_to_a_family_that_its_service_has(families, wanted):
    ports = [{"port": 53, "nodePort": 30053, "protocol": "UDP"}]
    service = {
        "metadata": {"namespace": "a", "name": "dns", "creationTimestamp": ""},
        "spec": {"type": "NodePort", "ports": ports, "ipFamilies": families},
    }
    for text in ("1:30053/udp", "[::1]:1:a/dns:53/udp"):
        found = destinations(parse_port(text), Objects([NODE], services=[service]))
        assert [(each.ip, each.port) for each in found] == [(wanted, 30053)]


@pytest.mark.long
@pytest.mark.machine
@pytest.mark.slow
@pytest.mark.root
@pytest.mark.tool("runc")
@pytest.mark.skipif(not socket.has_ipv6, reason="needs IPv6")
@pytest.mark.campaign
def test_servers_with_only_ipv6_are_reached(tmp_path):
    of_node, of_service, of_host = (free_port() for _ in range(3))
    (tmp_path / "c.yaml").write_text(f"""\
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
networking: {{ipFamily: dual}}
nodes:
- extraPortMappings:
  - {{containerPort: 30086, hostPort: {of_node}}}
  - {{containerPort: 8086, hostPort: {of_host}}}
""")
    with cluster(tmp_path / "home", "six") as made:
        flags = "--config", str(tmp_path / "c.yaml"), "--publish", f"{of_service}:default/web:8080"
        made.must("up", "--detach", *flags)
        (node,) = made.get("/api/v1/nodes")["items"]
        (own,) = (each["address"] for each in node["status"]["addresses"] if ":" in each["address"])
        serve = "echo {} > /tmp/index.html; exec httpd -f -h /tmp -p {}"
        for name, where in (("web", 8080), ("host", f"[{own}]:8086")):
            manifest = pod(name, "sh", "-c", serve.format(name, where), hostNetwork=name == "host")
            made.get("/api/v1/namespaces/default/pods", manifest)
        spec = {"type": "NodePort", "ipFamilies": ["IPv6"], "selector": {"app": "web"}}
        spec["ports"] = [{"port": 8080, "nodePort": 30086}]
        made.get("/api/v1/namespaces/default/services", {"metadata": {"name": "web"}, "spec": spec})
        for port, page in ((of_node, "web"), (of_service, "web"), (of_host, "host")):
            assert eventually(lambda port=port: fetch("127.0.0.1", port)) == page
