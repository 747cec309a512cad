"""Creates the Service `kube-dns` and its EndpointSlices.

The server of each node has its own EndpointSlice. The Service's internal traffic policy is Local,
so a node uses its own server, and the failure of a server affects only its node.

The first server creates the Service. It is recreated if it is deleted, and its ports are corrected.
Labels and other fields may be changed by users.

Programs find DNS by this name, so an add-on such as CoreDNS uses it too. It takes the Service over
by giving it a selector. The nodes' servers answer until one of its pods is ready, and again when
the Service is deleted.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Final

import attrs
import trio

from k8slite.api.kinds import ENDPOINT_SLICES, ENDPOINTS, SERVICES, Kind
from k8slite.api.meta import Obj, labels, uid
from k8slite.api.status import ApiError
from k8slite.client.api import Api
from k8slite.client.errors import ClientError
from k8slite.client.informer import Informer

log = logging.getLogger(__name__)

NAMESPACE: Final = "kube-system"
NAME: Final = "kube-dns"
PORT: Final = 53
LABELS: Final = {
    "k8s-app": "kube-dns",
    "kubernetes.io/cluster-service": "true",
    "kubernetes.io/name": "KubeDNS",
}
MANAGED: Final = {"endpointslice.kubernetes.io/managed-by": "dns.k8slite"}
MANAGER: Final = "kube-proxy"
"""The field manager of the process that serves DNS."""
POLICY: Final = "f:internalTrafficPolicy"
RETRY_SECONDS: Final = 5.0
LOOK_SECONDS: Final = 300.0
UNINSTALL_SECONDS: Final = 10.0
"""How long an add-on's Service stays deleted, since `helm uninstall --wait` must see it gone."""


@attrs.frozen
class Place:
    """Where a node's server listens, and the address of the Service.

    `high_port` is an additional port of the Service for rootless clusters, which cannot use port
    53, or 0 for none.
    """

    node: str
    cluster_ip: str
    ip: str
    port: int
    high_port: int = 0
    metrics_port: int = 0

    def target_of(self, name: str) -> int:
        """Return the server's port for the Service port with this name."""
        return self.metrics_port if name == "metrics" else self.port

    def ports(self) -> list[tuple[str, int, str]]:
        """Return the name, port of the Service and protocol."""
        wanted = [(PORT, "dns")] + ([(self.high_port, "dns-high")] if self.high_port else [])
        return [
            (f"{name}{suffix}", number, protocol)
            for number, name in wanted
            for protocol, suffix in (("UDP", ""), ("TCP", "-tcp"))
        ] + ([("metrics", self.metrics_port, "TCP")] if self.metrics_port else [])


def service(place: Place) -> Obj:
    """Return the Service to create."""
    metadata = {"name": NAME, "namespace": NAMESPACE, "labels": dict(LABELS)}
    if port := place.metrics_port:
        metadata["annotations"] = {"prometheus.io/scrape": "true", "prometheus.io/port": str(port)}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata,
        "spec": {
            "clusterIP": place.cluster_ip,
            "internalTrafficPolicy": "Local",
            "ports": [
                {
                    "name": name,
                    "port": number,
                    "targetPort": place.target_of(name),
                    "protocol": protocol,
                }
                for name, number, protocol in place.ports()
            ],
        },
    }


def endpoint_slice(place: Place, owner: Obj) -> Obj:
    """Return the EndpointSlice of one node."""
    # Proxies match ports by name, and an add-on may have renamed those of the Service.
    ports = owner.get("spec", {}).get("ports") or ()
    names = {(each["port"], each.get("protocol")): each.get("name", "") for each in ports}
    pod = {"kind": "Pod", "namespace": NAMESPACE, "name": f"{NAME}-{place.node}"}
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            "name": f"{NAME}-{place.node}",
            "namespace": NAMESPACE,
            "labels": {
                "k8s-app": "kube-dns",
                "kubernetes.io/service-name": NAME,
                **MANAGED,
            },
            "ownerReferences": [
                {"apiVersion": "v1", "kind": "Service", "name": NAME, "uid": uid(owner)}
            ],
        },
        "addressType": "IPv6" if ":" in place.ip else "IPv4",
        "endpoints": [
            {
                "addresses": [place.ip],
                "nodeName": place.node,
                **({"targetRef": pod} if place.metrics_port else {}),
                "conditions": {"ready": True, "serving": True, "terminating": False},
            }
        ],
        "ports": [
            {
                "name": names.get((number, protocol), name),
                "port": place.target_of(name),
                "protocol": protocol,
            }
            for name, number, protocol in place.ports()
        ],
    }


def endpoints(slices: Iterable[Obj]) -> Obj:
    """Merge the nodes' EndpointSlices into Endpoints, which ServiceMonitors read by default."""
    ours = (each for each in slices if MANAGED.items() <= labels(each).items())
    subsets = [
        {
            "addresses": [
                {"ip": server["addresses"][0]}
                | {field: server[field] for field in ("nodeName", "targetRef") if field in server}
            ],
            "ports": each.get("ports"),
        }
        for each in sorted(ours, key=lambda each: each["metadata"]["name"])
        for server in each.get("endpoints") or ()
    ]
    marks = {**LABELS, "endpointslice.kubernetes.io/skip-mirror": "true"}
    metadata = {"name": NAME, "namespace": NAMESPACE, "labels": marks}
    return {"apiVersion": "v1", "kind": "Endpoints", "metadata": metadata, "subsets": subsets}


class Keeper:
    """Keeps the Service and the EndpointSlice up to date.

    `on_add_on` is told whether an add-on has taken the Service over, whenever that changes.
    """

    def __init__(
        self,
        api: Api,
        place: Place,
        services: Informer,
        slices: Informer,
        on_add_on: Callable[[bool], None] = lambda _: None,
    ) -> None:
        self._on_add_on = on_add_on
        self._has_add_on = False
        self._released_version = ""
        self._api = api
        self._place = place
        self._services = services
        self._slices = slices
        self._look = trio.Event()
        services.add_handler(self._changed)
        slices.add_handler(self._changed)

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        metadata = (new or old or {})["metadata"]
        ours = metadata["namespace"] == NAMESPACE and metadata["name"].startswith(NAME)
        if ours:
            self._look.set()

    async def run(self) -> None:
        await self._services.wait_synced()
        await self._slices.wait_synced()
        while True:
            self._look = trio.Event()
            again = LOOK_SECONDS
            try:
                await self._keep()
            except (ApiError, ClientError) as error:
                log.info("retry service=%s error=%s", NAME, error)
                again = RETRY_SECONDS
            with trio.move_on_after(again):
                await self._look.wait()

    async def _keep(self) -> None:
        """Check once. Changes made here arrive in the informers, and are checked again."""
        wanted = service(self._place)
        there = self._services.get(f"{NAMESPACE}/{NAME}")
        if there is None:
            if self._has_add_on:
                await trio.sleep(UNINSTALL_SECONDS)
            await self._create(SERVICES, wanted)
            return
        if there["metadata"].get("deletionTimestamp"):
            return
        spec = there["spec"]
        if bool(spec.get("selector")) != self._has_add_on:
            self._has_add_on = not self._has_add_on
            self._on_add_on(self._has_add_on)
        if self._has_add_on:
            is_local = spec.get("internalTrafficPolicy") == "Local"
            if not is_local or any(map(_leads_to_add_on, self._slices.list())):
                await self._hand_over()
                return
        elif _ports(spec.get("ports")) != _ports(wanted["spec"]["ports"]):
            changed = {**there, "spec": {**spec, "ports": wanted["spec"]["ports"]}}
            await self._api.update(SERVICES, changed)
            return
        await self._keep_slice(there)
        if self._place.metrics_port and not self._has_add_on:
            await self._keep_endpoints()
        if there["metadata"]["resourceVersion"] != self._released_version:
            await self._release_fields()
            self._released_version = there["metadata"]["resourceVersion"]

    async def _hand_over(self) -> None:
        """Drop our Local traffic policy for a DNS add-on, whose pods are not on every node."""
        there = await self._api.get(SERVICES, NAME, NAMESPACE)
        entries = there["metadata"].get("managedFields") or ()
        owners = {each.get("manager") for each in entries if _owns_policy(each)}
        if there["spec"].get("internalTrafficPolicy") == "Local" and owners <= {MANAGER}:
            spec = {**there["spec"], "internalTrafficPolicy": "Cluster"}
            await self._api.update(SERVICES, {**there, "spec": spec})
        if self._slices.get(f"{NAMESPACE}/{NAME}-{self._place.node}"):
            await self._api.delete(ENDPOINT_SLICES, f"{NAME}-{self._place.node}", NAMESPACE)

    async def _release_fields(self) -> None:
        """Own only the traffic policy, so that an add-on's server-side apply has no conflict."""
        there = await self._api.get(SERVICES, NAME, NAMESPACE)  # informers drop managedFields
        entries = there["metadata"].get("managedFields") or []
        released = [
            {**each, "fieldsV1": {"f:spec": {POLICY: {}}}}
            if each.get("manager") == MANAGER and _owns_policy(each)
            else each
            for each in entries
        ]
        if released != entries:
            metadata = {**there["metadata"], "managedFields": released}
            await self._api.update(SERVICES, {**there, "metadata": metadata})

    async def _keep_slice(self, there: Obj) -> None:
        mine = endpoint_slice(self._place, there)
        present = self._slices.get(f"{NAMESPACE}/{mine['metadata']['name']}")
        if present is None:
            await self._create(ENDPOINT_SLICES, mine)
        elif any(
            present.get(field) != mine[field] for field in ("addressType", "endpoints", "ports")
        ) or _owner(present) != uid(there):
            metadata = {**present["metadata"], **mine["metadata"]}
            if present.get("addressType") != mine["addressType"]:
                await self._api.delete(ENDPOINT_SLICES, metadata["name"], NAMESPACE)
            else:
                await self._api.update(ENDPOINT_SLICES, {**present, **mine, "metadata": metadata})

    async def _keep_endpoints(self) -> None:
        wanted = endpoints(self._slices.list())
        try:
            there = await self._api.get(ENDPOINTS, NAME, NAMESPACE)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            await self._api.create(ENDPOINTS, wanted)
            return
        if there.get("subsets", []) != wanted["subsets"]:
            metadata = {**there["metadata"], **wanted["metadata"]}
            await self._api.update(ENDPOINTS, {**wanted, "metadata": metadata})

    async def _create(self, kind: Kind, obj: Obj) -> None:
        try:
            await self._api.create(kind, obj)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise


def _ports(ports: list[Obj] | None) -> list[tuple[object, ...]]:
    return sorted(
        (port.get("name"), port["port"], port.get("targetPort"), port.get("protocol", "TCP"))
        for port in ports or ()
    )


def _owns_policy(entry: Obj) -> bool:
    return POLICY in (entry.get("fieldsV1") or {}).get("f:spec", ())


def _leads_to_add_on(slice_: Obj) -> bool:
    """Return whether this is an EndpointSlice of kube-dns with a ready pod of a DNS add-on."""
    service = (slice_["metadata"].get("labels") or {}).get("kubernetes.io/service-name")
    return (slice_["metadata"]["namespace"], service) == (NAMESPACE, NAME) and any(
        (each.get("conditions") or {}).get("ready")
        and (each.get("targetRef") or {}).get("name")
        not in (None, f"{NAME}-{each.get('nodeName')}")
        for each in slice_.get("endpoints") or ()
    )


def _owner(obj: Obj) -> str:
    owners = obj["metadata"].get("ownerReferences") or [{}]
    return str(owners[0].get("uid", ""))
