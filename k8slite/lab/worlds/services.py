"""Finds the address of a Service, for loads and probes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import trio

from k8slite.api import meta
from k8slite.api.kinds import SERVICES
from k8slite.api.meta import Obj
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.grammar.fields import unknown
from k8slite.lab.objects.templates import Template
from k8slite.lab.world import World, WorldError
from raftkv.base.host import Address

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


def port_doubt(service: Obj, port: str, pods: Sequence[Template]) -> str:
    """Explain that the load goes to a port that no container declares, or return ""."""
    target = port_of(service, port)["targetPort"]
    containers = (c for pod in pods if pod.is_behind(service) for c in pod.containers)
    declared = [p for c in containers for p in c.get("ports", ()) if p.get("protocol") == "TCP"]
    if not declared or any(target in (p["containerPort"], p.get("name")) for p in declared):
        return ""
    numbers = ", ".join(dict.fromkeys(str(p["containerPort"]) for p in declared))
    return (
        f"the load goes to port {target}, but the pods declare {numbers}: check the targetPort, "
        f"or choose a port with {meta.key(service)}:PORT"
    )


def port_of(service: Obj, port: str) -> Obj:
    """Return an entry of `ports`: by name, by number, or for "" the first. Raises WorldError."""
    entries: list[Obj] = service["spec"].get("ports") or []
    ports = {
        str(word): entry
        for entry in entries
        for word in filter(None, (entry["port"], entry.get("name")))
    }
    is_headless = service["spec"].get("clusterIP") == "None"
    if is_headless and port not in ports and port.isdecimal() and 0 < int(port) < 2**16:
        return {"name": port, "port": int(port), "targetPort": int(port)}  # any port of its pods
    if not entries:
        raise WorldError(f"the Service lists no ports: write {meta.key(service)}:PORT")
    if port and port not in ports:
        raise WorldError(unknown("port", port, ports))
    return ports[port] if port else entries[0]
