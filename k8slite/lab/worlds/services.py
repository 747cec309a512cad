"""Finds the address of a Service, for loads and probes."""

from __future__ import annotations

from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import SERVICES
from k8slite.api.meta import Obj
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import unknown
from k8slite.lab.world import World, WorldError
from raftkv.base.host import Address

__all__ = ["service_address"]

LOOKUP_SECONDS: Final = 10.0


async def service_address(world: World, namespace: str, name: str, port: str) -> Address:
    """The cluster IP and a port: by name, by number, or for "" the first. Raises WorldError."""
    service = await find_service(world, namespace, name)
    if service["spec"].get("clusterIP", "None") == "None":
        raise WorldError(f"the Service {namespace}/{name} has no cluster IP")
    return Address(service["spec"]["clusterIP"], port_of(service, port)["port"])


async def find_service(world: World, namespace: str, name: str) -> Obj:
    """Raises WorldError."""
    try:
        with trio.fail_after(LOOKUP_SECONDS):
            async with world.open_api() as client:
                services = (await client.list(SERVICES)).items
    except (*REQUEST_ERRORS, trio.TooSlowError) as error:
        raise WorldError(f"the Services cannot be read: {error}") from error
    known = {meta.key(service): service for service in services}
    if f"{namespace}/{name}" not in known:
        raise WorldError(unknown("Service", f"{namespace}/{name}", known))
    return known[f"{namespace}/{name}"]


def port_of(service: Obj, port: str) -> Obj:
    """Return an entry of `ports`: by name, by number, or for "" the first. Raises WorldError."""
    entries: list[Obj] = service["spec"].get("ports") or []
    if not entries:  # allowed for a headless Service
        if not port.isdecimal() or not 0 < int(port) < 2**16:
            raise WorldError(f"the Service lists no ports: write {meta.key(service)}:PORT")
        return {"port": int(port), "targetPort": int(port)}
    ports = {
        str(word): entry
        for entry in entries
        for word in filter(None, (entry["port"], entry.get("name")))
    }
    if port and port not in ports:
        raise WorldError(unknown("port", port, ports))
    return ports[port] if port else entries[0]
