"""Endpoints: the older API for the addresses of a Service, with one object for each Service."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from k8slite.api import meta
from k8slite.api.kinds import ENDPOINTS
from k8slite.api.meta import Obj, deleting, format_time, key, name, namespace
from k8slite.controllers.actions import Action, Create, Update, delete
from k8slite.controllers.context import Context
from k8slite.controllers.services.service_loop import ServiceLoop
from k8slite.controllers.services.service_pods import (
    Port,
    address_of,
    family_of,
    has_selector,
    hostname_of,
    is_headless,
    pod_address,
    pods_of,
    ports_of,
    publishes_not_ready,
    target_reference,
)
from k8slite.controllers.workloads.pods import is_ready

ADDRESSES_MAX = 1000
CHANGED = "endpoints.kubernetes.io/last-change-trigger-time"
OVER_CAPACITY = "endpoints.kubernetes.io/over-capacity"
HEADLESS = "service.kubernetes.io/headless"
MANAGED_BY = "endpoints.kubernetes.io/managed-by"


def subsets_of(service: Obj, pods: Iterable[Obj]) -> tuple[list[Obj], bool]:
    """Return the subsets (pure): addresses grouped by ports, sorted.

    Also returns whether addresses were omitted because there are too many.
    """
    groups: dict[tuple[Port, ...], tuple[list[Obj], list[Obj]]] = {}
    published = publishes_not_ready(service)
    for pod in pods_of(service, pods):
        if deleting(pod) and not published:
            continue
        ports = ports_of(service, pod)
        if not ports and service["spec"].get("ports"):
            continue  # it has none of the named ports
        ip = _ip(service, pod)
        if not ip:
            continue
        ready, not_ready = groups.setdefault(ports, ([], []))
        (ready if published or is_ready(pod) else not_ready).append(_address(service, pod, ip))
    kept = _first(ADDRESSES_MAX, {ports: ready for ports, (ready, _) in groups.items()})
    room = ADDRESSES_MAX - sum(map(len, kept.values()))
    kept_unready = _first(room, {ports: others for ports, (_, others) in groups.items()})
    subsets = []
    for ports in sorted(groups):
        subset: Obj = {}
        if kept[ports]:
            subset["addresses"] = kept[ports]
        if kept_unready[ports]:
            subset["notReadyAddresses"] = kept_unready[ports]
        if ports:
            subset["ports"] = [_port(port) for port in sorted(ports)]
        if kept[ports] or kept_unready[ports]:
            subsets.append(subset)
    shown = sum(len(s.get("addresses", ())) + len(s.get("notReadyAddresses", ())) for s in subsets)
    return subsets, shown < sum(len(ready) + len(others) for ready, others in groups.values())


def _first(
    most: int, groups: Mapping[tuple[Port, ...], list[Obj]]
) -> dict[tuple[Port, ...], list[Obj]]:
    """Limit the addresses to `most`, in each group in proportion to its size (rounded up)."""
    total = sum(map(len, groups.values()))
    left = most
    kept: dict[tuple[Port, ...], list[Obj]] = {}
    for ports, addresses in sorted(groups.items()):
        share = len(addresses) if total <= most else -(-len(addresses) * most // total)
        ordered = sorted(addresses, key=lambda a: str(a["ip"]))
        kept[ports] = ordered[: min(share, left)]
        left -= len(kept[ports])
    return kept


def plan(service: Obj, pods: Iterable[Obj], current: Obj | None, now: float) -> list[Action]:
    """Create or update the Endpoints object (pure)."""
    if not has_selector(service) or deleting(service):
        return []
    subsets, truncated = subsets_of(service, pods)
    labels = {**meta.labels(service), MANAGED_BY: "endpoint-controller"}
    labels.pop(HEADLESS, None)
    if is_headless(service):
        labels[HEADLESS] = ""
    annotations = dict(meta.annotations(current)) if current else {}
    annotations.pop(OVER_CAPACITY, None)
    if truncated:
        annotations[OVER_CAPACITY] = "truncated"
    if current is not None:
        same = (
            (current.get("subsets") or []) == subsets
            and meta.labels(current) == labels
            and annotations == meta.annotations(current)
        )
        if same:
            return []
    annotations[CHANGED] = format_time(now)
    metadata = {"name": name(service), "namespace": namespace(service)}
    metadata = {**(current["metadata"] if current else metadata)}
    new = {
        "apiVersion": "v1",
        "kind": "Endpoints",
        "metadata": {**metadata, "labels": labels, "annotations": annotations},
        "subsets": subsets,
    }
    return [Update(ENDPOINTS, new) if current else Create(ENDPOINTS, new)]


async def run_endpoints_controller(context: Context) -> None:
    """Reconcile the Endpoints of Services until cancelled."""
    loop = ServiceLoop(context, ENDPOINTS)
    recorder = context.recorder("endpoint-controller")
    ended: dict[str, None] = {}

    def on_service(old: Obj | None, new: Obj | None) -> None:
        if new is None and old is not None:
            ended[key(old)] = None

    async def reconcile(where: str) -> None:
        service = loop.services.get(where)
        current = loop.results.get(where)
        gone = where in ended
        if service is not None:
            actions = plan(service, loop.pods_near(service), current, context.host.now())
        elif current is not None and (gone or meta.labels(current).get(MANAGED_BY)):
            actions = [delete(ENDPOINTS, current)]  # deleted with its Service, whoever created it
        else:
            actions = []
        message = f"Failed to {'update' if current else 'create'} endpoint for service {where}"
        failed = f"FailedTo{'Update' if current else 'Create'}Endpoint", message
        about = next((a.obj for a in actions if isinstance(a, Create | Update)), None)
        await loop.carry_out(recorder, about, actions, failed)
        ended.pop(where, None)

    loop.services.add_handler(on_service)
    await loop.wait_synced()
    await context.run_workers("endpoints", loop.queue, reconcile, object_of=loop.services.get)


def _ip(service: Obj, pod: Obj) -> str:
    """Return the pod's address in the Service's primary IP family, or "" if it has none."""
    spec = service["spec"]
    own = spec.get("clusterIP") if spec.get("clusterIP") != "None" else ""
    families = spec.get("ipFamilies") or [family_of(own or pod_address(pod))]
    return address_of(pod, families[0])


def _address(service: Obj, pod: Obj, ip: str) -> Obj:
    address: Obj = {"ip": ip, "targetRef": target_reference(pod)}
    hostname = hostname_of(service, pod)
    if hostname:
        address["hostname"] = hostname
    if pod["spec"].get("nodeName"):
        address["nodeName"] = pod["spec"]["nodeName"]
    return address


def _port(port: Port) -> Obj:
    port_name, number, protocol, application = port
    result: Obj = {"port": number, "protocol": protocol}
    if port_name:
        result["name"] = port_name
    if application:
        result["appProtocol"] = application
    return result
