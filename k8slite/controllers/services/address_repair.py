"""Repairs IPAddress objects: one for each cluster IP of a Service, and no others.

The API server creates and deletes them together with the Service, so repairs are only needed after
manual changes. In Kubernetes this loop runs in the API server; the events are the same. `repair`
and `clean` are pure.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable

from k8slite.api.kinds import SERVICES
from k8slite.api.meta import Obj, key, labels, make_key, name, namespace, parse_time
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Action, Create, Note, delete
from k8slite.controllers.context import Context, object_among
from k8slite.controllers.execute import carry_out
from k8slite.controllers.services.service_cidrs import ADDRESSES, SERVICE_CIDRS, networks

FAMILY, MANAGED_BY = "ipaddress.kubernetes.io/ip-family", "ipaddress.kubernetes.io/managed-by"
ALLOCATOR = "ipallocator.k8s.io"
SETTLE_SECONDS = 5.0
"""Delay after a change, until both Service and IPAddress are in the cache."""
LEAK_SECONDS = 60.0
Find = Callable[[str], "Obj | None"]


def family_of(address: str) -> str:
    return f"IPv{ipaddress.ip_address(address).version}"


def addresses_of(service: Obj) -> list[str]:
    if service["spec"].get("type") == "ExternalName":
        return []
    return [ip for ip in service["spec"].get("clusterIPs") or () if ip and ip != "None"]


def allocation(address: str, service: Obj) -> Obj:
    """Return the IPAddress for a Service's cluster IP."""
    wanted_labels = {FAMILY: family_of(address), MANAGED_BY: ALLOCATOR}
    parent = {"group": "", "resource": "services"}
    parent |= {"namespace": namespace(service), "name": name(service)}
    return {"metadata": {"name": address, "labels": wanted_labels}, "spec": {"parentRef": parent}}


def _parent(address: Obj) -> tuple[str, str, str, str]:
    reference = address["spec"].get("parentRef") or {}
    group = reference.get("group", "")
    resource = reference.get("resource", "")
    return group, resource, reference.get("namespace", ""), reference.get("name", "")


def repair(service: Obj, address: Find, other: Find, ranges: Iterable[Obj]) -> list[Action]:
    """Create missing IPAddresses. `address` and `other` look up IPAddresses and Services."""
    actions: list[Action] = []
    inside = [network for each in ranges for network in networks(each)]
    where = f"{namespace(service)}/{name(service)}"
    for ip in addresses_of(service):
        shown = f"[{family_of(ip)}]: {ip}"
        if not any(ipaddress.ip_address(ip) in network for network in inside):
            text = f"Cluster IP {shown} is not within any configured Service CIDR"
            message = f"{text}; please recreate service"
            actions.append(Note(service, "Warning", "ClusterIPOutOfRange", message))
            continue
        wanted = allocation(ip, service)
        found = address(ip)
        if found is None:
            message = f"Cluster IP {shown} is not allocated; repairing"
            actions.append(Note(service, "Warning", "ClusterIPNotAllocated", message))
            actions.append(Create(ADDRESSES, wanted))
            continue
        group, resource, space, own = _parent(found)
        if (group, resource, space, own) != _parent(wanted):
            holder = other(make_key(space, own)) if (group, resource) == ("", "services") else None
            if holder is not None and ip in addresses_of(holder):
                text = f"Cluster IP [{family_of(ip)}]:{ip} was assigned to multiple services"
                message = f"{text}; please recreate service"
                actions.append(Note(service, "Warning", "ClusterIPAlreadyAllocated", message))
                continue
            message = f"the ClusterIP {shown} for Service {where} has a wrong reference; repairing"
            actions.append(Note(service, "Warning", "ClusterIPNotAllocated", message))
        elif wanted["metadata"]["labels"].items() <= labels(found).items():
            continue
        actions += [delete(ADDRESSES, found), Create(ADDRESSES, wanted)]
    return actions


def clean(address: Obj, service: Find, now: float) -> tuple[list[Action], float | None]:
    """Delete an IPAddress without a Service, or return after how many seconds to check again."""
    if labels(address).get(MANAGED_BY) != ALLOCATOR:
        return [], None
    own = name(address)
    group, resource, space, parent = _parent(address)
    if (group, resource) != ("", "services"):
        text = f"IPAddress {own} appears to have been modified, not referencing a Service"
        reason, message = "IPAddressNotAllocated", f"{text}: cleaning up"
    else:
        found = service(make_key(space, parent))
        if found is not None and own in addresses_of(found):
            return [], None
        left = parse_time(address["metadata"]["creationTimestamp"]) + LEAK_SECONDS - now
        if found is None and left > 0:
            return [], left
        about = f"IPAddress: {own} for Service {space}/{parent}"
        reason, message = "IPAddressNotAllocated", f"{about} appears to have leaked: cleaning up"
        if found is not None:
            reason = "IPAddressWrongReference"
            message = f"{about} has a wrong reference; cleaning up"
    return [Note(address, "Warning", reason, message), delete(ADDRESSES, address)], None


async def run_address_repair_controller(context: Context) -> None:
    """Keep IPAddress objects consistent with the Services' cluster IPs, until cancelled."""
    queue: WorkQueue[tuple[str, str]] = WorkQueue()
    recorder = context.recorder("ipallocator-repair-controller")
    services = context.informer(SERVICES)
    ranges = context.informer(SERVICE_CIDRS)
    addresses = context.informer(ADDRESSES)

    def on_service(old: Obj | None, new: Obj | None) -> None:
        for service in (old, new):
            if service is not None and (old is None or new is None or _differ(old, new)):
                queue.add_after(("service", key(service)), SETTLE_SECONDS)
                for ip in addresses_of(service):
                    queue.add_after(("address", ip), SETTLE_SECONDS)

    def on_address(old: Obj | None, new: Obj | None) -> None:
        for address in (old, new):
            if address is not None:
                _, _, space, own = _parent(address)
                queue.add_after(("address", name(address)), SETTLE_SECONDS)
                queue.add_after(("service", make_key(space, own)), SETTLE_SECONDS)

    async def reconcile(item: tuple[str, str]) -> float | None:
        kind, where = item
        actions: list[Action] = []
        again: float | None = None
        if kind == "service":
            service = services.get(where)
            if service is not None:
                actions = repair(service, addresses.get, services.get, ranges.list())
        else:
            address = addresses.get(where)
            if address is not None:
                actions, again = clean(address, services.get, context.host.now())
        await carry_out(context.api, recorder, actions)
        return again

    await services.wait_synced()
    await ranges.wait_synced()
    await addresses.wait_synced()
    await services.add_handler_stepwise(on_service)
    await addresses.add_handler_stepwise(on_address)
    object_of = object_among({"service": services, "address": addresses})
    await context.run_workers("serviceaddresses", queue, reconcile, object_of=object_of)


def _differ(one: Obj, other: Obj) -> bool:
    return addresses_of(one) != addresses_of(other)
