"""Lists virtual servers as `ipvsadm-save -n` does, which few machines have installed. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from k8slite.proxy.modes.ipvs.plan import VirtualServer
from k8slite.proxy.modes.ipvs.steps import Live

FLAGS: Final = {"TCP": "-t", "UDP": "-u", "SCTP": "--sctp-service"}


def list_servers(servers: Mapping[VirtualServer, Live]) -> Iterator[str]:
    for where in sorted(servers):
        live = servers[where]
        service = f"{FLAGS[where.protocol]} {_address(where.ip, where.port)}"
        persistence = f" -p {live.persistence}" if live.persistence else ""
        yield f"-A {service} -s {live.scheduler}{persistence}"
        for destination, weight in sorted(live.weights.items()):
            yield f"-a {service} -r {_address(*destination)} -m -w {weight}"


def _address(ip: str, port: int) -> str:
    return f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}"
