"""Resolves the `externalTargets` of Chaos Mesh as its controller does: inside the cluster."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Iterator, Sequence
from typing import Final

import trio

from k8slite.api.meta import Obj
from k8slite.dns.dns import CLUSTER_DOMAIN
from k8slite.dns.zone import SERVICE_NAME_LABEL, Zone
from k8slite.lab.faults.mesh.kinds import split_address
from k8slite.lab.targets.resolution import NoTarget

RESOLVE_SECONDS: Final = 5.0
SEARCH: Final = (f".svc.{CLUSTER_DOMAIN}", f".{CLUSTER_DOMAIN}", "")


class ClusterNames:
    """The names and addresses of these Services and EndpointSlices."""

    def __init__(self, services: Sequence[Obj], slices: Sequence[Obj]) -> None:
        self._services, self._slices = services, slices
        self._zone = Zone(CLUSTER_DOMAIN, "0.0.0.0")
        for service in services:
            self._zone.service_changed(None, service)
        for each in slices:
            self._zone.slice_changed(None, each)

    async def resolve(self, target: str, *, replies_only: bool = False) -> list[str]:
        """A target as addresses or ranges, each with its port or 0. Raises NoTarget.

        With `replies_only`, a Service also stands for its endpoints: a reply has their address
        until it has passed the filter.
        """
        host, port = split_address(target)
        try:
            hosts = [str(ipaddress.ip_network(host, strict=False))]
        except ValueError:
            hosts = await self._addresses(host)
        found = [(each, port) for each in hosts]
        found += self._endpoints(hosts, port) if replies_only else ()
        return [f"[{address}]:{number}" for address, number in found]

    async def _addresses(self, host: str) -> list[str]:
        name = host.lower().removesuffix(".")
        for suffix in ("",) if host.endswith(".") else SEARCH:
            answers = [self._zone.lookup(name + suffix, kind) for kind in ("A", "AAAA")]
            known = [each for each in answers if each is not None and each.exists]
            if known and known[0].outside:
                return await _ask_machine(known[0].outside)
            if found := [r.data for each in known for r in each.records if r.type != "CNAME"]:
                return found
        if name.endswith((".svc", f".{CLUSTER_DOMAIN}")):
            raise NoTarget(
                f"the external target {host} has no address in the cluster: there is no such "
                "Service, or it is headless and has no such ready pod"
            )
        return await _ask_machine(host)

    def _endpoints(self, hosts: Sequence[str], port: int) -> Iterator[tuple[str, int]]:
        ranges = [ipaddress.ip_network(each) for each in hosts]
        for service in self._services:
            spec, meta = service["spec"], service["metadata"]
            own = [ipaddress.ip_address(ip) for ip in spec.get("clusterIPs") or () if ip != "None"]
            if not any(address in each for address in own for each in ranges):
                continue
            names = {p.get("name") or "" for p in spec.get("ports") or () if port in (0, p["port"])}
            for each in self._slices:
                owner = (each["metadata"].get("labels") or {}).get(SERVICE_NAME_LABEL)
                if (each["metadata"]["namespace"], owner) == (meta["namespace"], meta["name"]):
                    yield from _ends_of(each, names)


def _ends_of(endpoint_slice: Obj, port_names: set[str]) -> Iterator[tuple[str, int]]:
    if endpoint_slice.get("addressType") != "FQDN":
        for port in endpoint_slice.get("ports") or ():
            if (port.get("name") or "") in port_names:
                for endpoint in endpoint_slice.get("endpoints") or ():
                    yield endpoint["addresses"][0], port.get("port") or 0


async def _ask_machine(host: str) -> list[str]:
    try:
        with trio.fail_after(RESOLVE_SECONDS):
            found = await trio.socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError, trio.TooSlowError) as error:
        raise NoTarget(
            f"the external target {host} cannot be resolved: give its address, or a Service as "
            "NAME.NAMESPACE"
        ) from error
    return sorted({str(each[4][0]) for each in found})
