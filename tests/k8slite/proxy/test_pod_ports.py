"""Host ports of pods on machines without firewall rules."""

from __future__ import annotations

from typing import Any

import pytest

from k8slite.api.meta import Obj
from k8slite.proxy.modes.userspace.host_ports import pod_ports

NODE = "127.100.0.1"


def pod(*ports: Obj, phase: str = "Running", ready: str = "True", **spec: Any) -> Obj:
    return {
        "metadata": {"namespace": "default", "name": "p"},
        "spec": {"containers": [{"name": "c", "ports": [*ports]}], **spec},
        "status": {
            "phase": phase,
            "podIP": "10.0.0.9",
            "conditions": [{"type": "Ready", "status": ready}],
        },
    }


def served(made: Obj, *, ready: bool = False) -> list[str]:
    """The listening addresses and their destinations."""
    return [
        f"{entry.protocol} {where}:{entry.node_port or entry.port} {entry.external_endpoints[0]}"
        for entry in pod_ports([made], (NODE,), ready=ready).values()
        for where in (entry.external_ips or (NODE,))
    ]


@pytest.mark.parametrize(
    ("port", "expected"),
    [
        ({"containerPort": 80}, []),
        ({"containerPort": 80, "hostPort": 8080}, [f"TCP {NODE}:8080 10.0.0.9:80"]),
        (
            {"containerPort": 53, "hostPort": 53, "protocol": "UDP", "hostIP": "0.0.0.0"},
            [f"UDP {NODE}:53 10.0.0.9:53"],
        ),
        (
            {"containerPort": 80, "hostPort": 8080, "hostIP": "127.0.0.1"},
            ["TCP 127.0.0.1:8080 10.0.0.9:80"],
        ),
    ],
)
def test_where_a_port_is_served(port: Obj, expected: list[str]) -> None:
    assert served(pod(port)) == expected


def test_which_pods_are_served() -> None:
    port = {"containerPort": 80, "hostPort": 8080}
    assert served(pod(port, ready="False"))
    assert not served(pod(port, ready="False"), ready=True)
    assert not served(pod(port, phase="Succeeded"))
    assert not served(pod(port, hostNetwork=True)), "it listens there itself"
    assert len(served(pod(port, {"containerPort": 81, "hostPort": 8081}))) == 2
