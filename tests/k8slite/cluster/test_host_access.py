"""The choice of the host's address for pods, and the validation of --host-loopback-ports."""

from ipaddress import IPv4Address

import pytest

from k8slite.cli.main import main
from k8slite.cluster.nodes.host_access import reachable_address


def test_addresses_that_pod_egress_cannot_reach_are_skipped():
    addresses = [*map(IPv4Address, ("127.0.0.1", "169.254.3.4", "10.96.0.7", "192.0.2.5"))]
    assert reachable_address(addresses, ["10.96.0.0/16", "fd00::/64"]) == "192.0.2.5"
    assert reachable_address(addresses[:3], ["10.96.0.0/16"]) == ""


@pytest.mark.parametrize("port", ["0", "65536", "http", "80:80", "53/udp"])
def test_a_bad_port_is_rejected(tmp_path, monkeypatch, capsys, port):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path))
    assert main(["up", "--detach", "--runtime", "process", "--host-loopback-ports", f"80,{port}"])
    assert f"{port!r} must be a port from 1 to 65535" in capsys.readouterr().err
