"""A whole cluster with IPv4 and IPv6: dual-stack Services, from the host to the pod."""

from __future__ import annotations

import ipaddress
import socket
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.k8slite.cluster.real import Cluster, cluster
from tests.waiting import eventually

pytestmark = [pytest.mark.machine, pytest.mark.slow, pytest.mark.root, pytest.mark.tool("runc")]

DEFAULT = "/api/v1/namespaces/default"
SERVER = ["sh", "-c", "echo $IPS > /index.html; httpd -f -p [::]:8080 -h /"]


def web() -> dict[str, Any]:
    ips = {"name": "IPS", "valueFrom": {"fieldRef": {"fieldPath": "status.podIPs"}}}
    container = {"name": "main", "image": "busybox", "command": SERVER, "env": [ips]}
    metadata = {"name": "web", "labels": {"app": "web"}}
    return {"metadata": metadata, "spec": {"containers": [container]}}


def ask(address: str, port: int) -> str:
    """The pod's response; "" if there is none."""
    try:
        with socket.create_connection((address, port), timeout=2) as connection:
            connection.sendall(b"GET /index.html HTTP/1.0\r\n\r\n")
            with connection.makefile("rb") as answer:
                return answer.read().partition(b"\r\n\r\n")[2].decode().strip()
    except OSError:
        return ""


@pytest.mark.long
def test_a_service_of_both_families(tmp_path: Path) -> None:
    with cluster(tmp_path / "home", "dual") as made:
        flags = ("--runtime", "oci", "--proxy", "nftables", "--ip-families", "ipv4,ipv6")
        made.must("up", "--detach", "--control-planes", "1", "--nodes", "1", *flags)
        made.get(f"{DEFAULT}/pods", web())
        spec = {
            "type": "NodePort",
            "ipFamilyPolicy": "RequireDualStack",
            "selector": {"app": "web"},
            "ports": [{"port": 80, "targetPort": 8080}],
        }
        service = made.get(f"{DEFAULT}/services", {"metadata": {"name": "web"}, "spec": spec})
        assert [ipaddress.ip_address(ip).version for ip in service["spec"]["clusterIPs"]] == [4, 6]
        node = made.get("/api/v1/nodes/node-1")
        assert len(node["spec"]["podCIDRs"]) == 2
        addresses = [
            each["address"] for each in node["status"]["addresses"] if each["type"] == "InternalIP"
        ]
        port = service["spec"]["ports"][0]["nodePort"]
        said = [eventually(partial(ask, address, port)) for address in addresses]
        pod = made.get(f"{DEFAULT}/pods/web")
        ips = [each["ip"] for each in pod["status"]["podIPs"]]
        assert [ipaddress.ip_address(ip).version for ip in ips] == [4, 6]
        assert said == [",".join(ips)] * 2
        _check_cleanup(made, addresses, port)


def _check_cleanup(made: Cluster, addresses: list[str], port: int) -> None:
    """Remove the rules; the proxy then writes them again."""
    assert "node-1: the rules for Services are removed" in made.must("proxy", "cleanup")
    assert [ask(address, port) for address in addresses] == ["", ""]
