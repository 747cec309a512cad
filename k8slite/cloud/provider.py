"""The interface for load balancers of a cloud, and its local implementation. Pure.

A provider is declarative: it gets the complete set of Services, and returns their addresses.
Providers for other clouds could implement the same interface.
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterable, Mapping
from typing import Final, Protocol

from k8slite.api.meta import Obj, key

ADDRESS_ANNOTATION: Final = "k8slite.io/load-balancer-ip"


def is_balanced(service: Obj) -> bool:
    """Return whether we provide the load balancer; Services with another loadBalancerClass are
    ignored.
    """
    spec = service["spec"]
    deleting = bool(service["metadata"].get("deletionTimestamp"))
    return spec.get("type") == "LoadBalancer" and not spec.get("loadBalancerClass") and not deleting


def addresses_of(service: Obj) -> list[str]:
    """Return the load balancer addresses in its status."""
    balancer = (service.get("status") or {}).get("loadBalancer") or {}
    return [each["ip"] for each in balancer.get("ingress") or () if each.get("ip")]


class BalancerProvider(Protocol):
    """The load balancers of a cloud."""

    def place(self, services: Iterable[Obj]) -> Mapping[str, str]:
        """Return the address of each service by its key.

        Services that cannot have one are omitted.
        """
        ...


class LocalBalancers:
    """Assigns addresses from a pool such as "10.89.7.128/25", except its broadcast address.

    A service keeps the address in its status; if two have the same, the older one keeps it. If a
    service requests an address (spec.loadBalancerIP or the annotation), it gets this one or none.
    For others the address is derived from the name, so a recreated service usually gets the same
    one. Services without IPv4 get no address.
    """

    def __init__(self, pool: str) -> None:
        self.network = ipaddress.IPv4Network(pool)
        self._size = self.network.num_addresses - 1

    def place(self, services: Iterable[Obj]) -> dict[str, str]:
        ours = [each for each in services if is_balanced(each) and _has_ipv4(each)]
        ours.sort(key=_age)
        placed: dict[str, str] = {}
        taken: set[str] = set()
        for keeps in (True, False):
            for service in ours:
                where = key(service)
                if where in placed:
                    continue
                address = self._kept(service) if keeps else self._new(service, taken)
                if address and address not in taken:
                    placed[where] = address
                    taken.add(address)
        return placed

    def _kept(self, service: Obj) -> str:
        shown = addresses_of(service)
        asked = _asked(service)
        if asked:
            return asked if asked in shown and self._has(asked) else ""
        return next((ip for ip in shown if self._has(ip)), "")

    def _new(self, service: Obj, taken: set[str]) -> str:
        asked = _asked(service)
        if asked:
            return asked if self._has(asked) else ""
        digest = hashlib.sha256(key(service).encode()).digest()
        first = int.from_bytes(digest[:4], "big")
        for step in range(self._size):
            address = str(self.network[(first + step) % self._size])
            if address not in taken:
                return address
        return ""

    def _has(self, address: str) -> bool:
        try:
            found = ipaddress.ip_address(address)
        except ValueError:
            return False
        return found in self.network and found != self.network[-1]


def _has_ipv4(service: Obj) -> bool:
    return "IPv4" in (service["spec"].get("ipFamilies") or ["IPv4"])


def _asked(service: Obj) -> str:
    annotations = service["metadata"].get("annotations") or {}
    asked: str = service["spec"].get("loadBalancerIP") or annotations.get(ADDRESS_ANNOTATION, "")
    return asked


def _age(service: Obj) -> tuple[str, str]:
    return service["metadata"].get("creationTimestamp") or "", key(service)
