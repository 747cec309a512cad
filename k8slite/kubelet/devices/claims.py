"""Dynamic resource allocation (DRA) on the node: prepares and unprepares ResourceClaims.

Before a pod's sandbox is created, the drivers of its claims prepare the allocated devices and
return their CDI device names. When the pod has ended, its claims are unprepared, unless another pod
on the node uses them. Rules and messages are those of the kubelet's DRA manager.

Owns the prepared claims with their pods, and the checkpoint.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Container, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.api.kinds import KIND
from k8slite.api.meta import Obj, is_controlled_by, uid
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.devices.cdi import DIRECTORIES, grant_of, read_specs
from k8slite.kubelet.devices.grant import Grant
from k8slite.kubelet.devices.health import DeviceHealth
from k8slite.kubelet.plugins.registry import Plugin, PluginRegistry, ask
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.runtime.local.records import write_json

log = logging.getLogger(__name__)

DRA_PLUGIN: Final = "DRAPlugin"
RESOURCE_CLAIMS: Final = KIND["resourceclaims.resource.k8s.io"]
CHECKPOINT: Final = "dra_manager_state"
ANSWER_SECONDS: Final = 45.0
BY_RESOURCES: Final = ""
"""The name for the claim that the scheduler creates for a pod's extended resources.
"""


@attrs.frozen
class Share:
    """A device of a claim. `requests` is empty if it is for all requests."""

    requests: tuple[str, ...]
    cdi: tuple[str, ...]
    pool: str = ""
    device: str = ""

    def serves(self, request: str) -> bool:
        """Return whether a container that uses this request of the claim ("" for all) gets the
        device.

        For a chosen subrequest the name is `REQUEST/SUBREQUEST`.
        """
        named = {name.partition("/")[0] for name in self.requests} | {*self.requests}
        return not request or not self.requests or request in named


@attrs.define
class Prepared:
    """A claim in use on this node.

    `drivers` gives the devices each has prepared; None if it has not yet.
    """

    namespace: str
    name: str
    uid: str
    drivers: dict[str, tuple[Share, ...] | None]
    pods: set[str] = attrs.field(factory=set)


def claims_of(pod: Obj) -> dict[str, tuple[str, bool]]:
    """Return the pod's claims by their names in the pod: the ResourceClaim's name, and whether it
    was generated for the pod.

    Pure. Raises ConfigFailure if one does not exist yet.
    """
    status = pod.get("status") or {}
    made = {
        e["name"]: e.get("resourceClaimName") for e in status.get("resourceClaimStatuses") or ()
    }
    found: dict[str, tuple[str, bool]] = {}
    for each in pod["spec"].get("resourceClaims") or ():
        if each.get("resourceClaimName"):
            found[each["name"]] = (each["resourceClaimName"], False)
        elif each["name"] not in made:
            raise ConfigFailure(f'pod "{pod["metadata"]["name"]}": ResourceClaim not created yet')
        elif made[each["name"]]:
            found[each["name"]] = (made[each["name"]], True)
    extended = status.get("extendedResourceClaimStatus")
    if extended:
        found[BY_RESOURCES] = (extended["resourceClaimName"], False)
    return found


def requests_of(pod: Obj, container: Obj) -> list[tuple[str, str]]:
    """Return a container's claims by their names in the pod, each with a request or "". Pure."""
    wanted = [
        (each["name"], each.get("request") or "")
        for each in (container.get("resources") or {}).get("claims") or ()
    ]
    extended = (pod.get("status") or {}).get("extendedResourceClaimStatus") or {}
    for mapping in extended.get("requestMappings") or ():
        if mapping["containerName"] == container["name"]:
            wanted.append((BY_RESOURCES, mapping["requestName"]))
    return wanted


def devices_for(prepared: Prepared, request: str) -> list[str]:
    """Return the CDI names of a claim's devices for a request. Pure."""
    shares = [share for each in prepared.drivers.values() for share in each or ()]
    return [name for share in shares if share.serves(request) for name in share.cdi]


def check_driver(plugin: Plugin) -> str:
    """Return why the driver cannot be registered, or "" if it can. Pure."""
    from k8slite.kubelet.devices.claim_messages import VERSIONS

    if any(version in VERSIONS for version in plugin.versions):
        return ""
    return f"none of services supported by the plugin {list(plugin.versions)} are supported"


@attrs.define
class ClaimManager:
    """Prepares ResourceClaims through DRA drivers. `cdi` lists the CDI spec directories."""

    api: Api
    registry: PluginRegistry
    directory: Path
    cdi: tuple[Path, ...] = DIRECTORIES
    devices: DeviceHealth = attrs.field(factory=DeviceHealth)
    _known: dict[tuple[str, str], Prepared] = attrs.field(factory=dict)
    """Prepared claims by namespace and name."""

    def load(self) -> None:
        """Load the claims that an earlier kubelet has prepared."""
        try:
            stored: list[Any] = json.loads((self.directory / CHECKPOINT).read_text())
        except (FileNotFoundError, ValueError):
            return
        for namespace, name, own, drivers, pods in stored:
            shares = {
                driver: None
                if each is None
                else tuple(Share(tuple(r), tuple(c), *device) for r, c, *device in each)
                for driver, each in drivers.items()
            }
            self._known[namespace, name] = Prepared(namespace, name, own, shares, set(pods))

    def _save(self) -> None:
        """Write the prepared claims to the checkpoint file. Raises OSError."""
        stored = [
            [
                each.namespace,
                each.name,
                each.uid,
                {
                    driver: None if shares is None else [attrs.astuple(s) for s in shares]
                    for driver, shares in each.drivers.items()
                },
                sorted(each.pods),
            ]
            for each in self._known.values()
        ]
        path = self.directory / CHECKPOINT
        write_json(path, stored)

    # ------------------------------------------------------------ prepare

    async def prepare(self, pod: Obj) -> None:
        """Prepare all claims of the pod. Raises ConfigFailure or OSError."""
        claims = claims_of(pod)
        if not claims:
            return
        namespace = pod["metadata"]["namespace"]
        found = [await self._look_up(pod, namespace, *each) for each in claims.values()]
        for each in found:
            for driver in each.drivers:
                self._plugin(driver)
        # Recorded only when all claims exist, so that an incomplete pod can be deleted.
        for each in found:
            before = self._known.get((namespace, each.name))
            if before is not None and before.uid != each.uid:
                text = (
                    f"old ResourceClaim with same name {each.name} and different UID {before.uid}"
                )
                raise ConfigFailure(f"{text} still exists")
            known = self._known.setdefault((namespace, each.name), each)
            known.pods.add(uid(pod))
        self._save()
        for each in found:
            known = self._known[namespace, each.name]
            for driver, shares in list(known.drivers.items()):
                if shares is None:
                    known.drivers[driver] = await self._ask_to_prepare(driver, known)
        self._save()

    async def _look_up(self, pod: Obj, namespace: str, name: str, made: bool) -> Prepared:
        try:
            claim = await self.api.get(RESOURCE_CLAIMS, name, namespace)
        except REQUEST_ERRORS as error:
            raise ConfigFailure(f"fetch ResourceClaim {name}: {error}") from None
        if made and not is_controlled_by(claim, pod):
            raise ConfigFailure(f"ResourceClaim {name} was not created for the pod")
        status = claim.get("status") or {}
        if not any(each.get("uid") == uid(pod) for each in status.get("reservedFor") or ()):
            who = f"{pod['metadata']['name']} ({uid(pod)})"
            raise ConfigFailure(
                f"pod {who} is not allowed to use ResourceClaim {name} ({uid(claim)})"
            )
        if not status.get("allocation"):
            raise ConfigFailure(f"ResourceClaim {name}: not allocated")
        results = (status["allocation"].get("devices") or {}).get("results") or ()
        drivers = dict.fromkeys(each["driver"] for each in results)
        return Prepared(namespace, name, uid(claim), drivers)

    async def _ask_to_prepare(self, driver: str, claim: Prepared) -> tuple[Share, ...]:
        answer = await self._ask(driver, "NodePrepareResources", claim)
        return tuple(
            Share(
                tuple(each.request_names),
                tuple(each.cdi_device_ids),
                each.pool_name,
                each.device_name,
            )
            for each in answer.devices
        )

    # ------------------------------------------------------------ containers

    async def grant(self, pod: Obj, container: Obj) -> Grant:
        """Return what a container needs for its claims. Raises ConfigFailure."""
        wanted = requests_of(pod, container)
        if not wanted:
            return Grant()
        claims = claims_of(pod)
        namespace = pod["metadata"]["namespace"]
        names = list[str]()
        for name, request in wanted:
            if name not in claims:
                continue  # no device was needed
            known = self._known.get((namespace, claims[name][0]))
            if known is None:
                raise ConfigFailure(f"ResourceClaim {claims[name][0]} is not prepared")
            names += devices_for(known, request)
        if not names:
            return Grant()
        return grant_of(names, await trio.to_thread.run_sync(read_specs, self.cdi))

    def health(self, pod: Obj, container: Obj) -> list[Obj]:
        """Return the health of the container's devices from claims."""
        found = []
        for each in (container.get("resources") or {}).get("claims") or ():
            try:
                claim = claims_of(pod).get(each["name"], ("", False))[0]
            except ConfigFailure:
                return []
            known = self._known.get((pod["metadata"]["namespace"], claim))
            request = each.get("request") or ""
            devices: dict[str, Obj] = {}
            for driver, shares in known.drivers.items() if known else ():
                for share in shares or ():
                    if share.serves(request):
                        full = f"{driver}/{share.pool}/{share.device}"
                        named = share.cdi[0] if share.cdi else full
                        devices[named] = self.devices.of(driver, share.pool, share.device)
            if devices:
                name = "/".join(filter(None, (f"claim:{each['name']}", request)))
                resources = [{"resourceID": key, **value} for key, value in devices.items()]
                found.append({"name": name, "resources": resources})
        return found

    def used(self, pod: Obj, container: Obj) -> Iterator[tuple[Prepared, str, Share]]:
        """Yield the devices of a running container, each with its claim and driver."""
        claims = claims_of(pod)
        namespace = pod["metadata"]["namespace"]
        for name, request in requests_of(pod, container):
            known = self._known.get((namespace, claims[name][0])) if name in claims else None
            for driver, shares in known.drivers.items() if known is not None else ():
                for share in shares or ():
                    if known is not None and share.serves(request):
                        yield known, driver, share

    # ------------------------------------------------------------ unprepare

    async def unprepare(self, pod_uid: str) -> None:
        """Unprepare the pod's claims. Idempotent. Raises ConfigFailure or OSError."""
        own = [each for each in self._known.values() if pod_uid in each.pods]
        for each in own:
            if each.pods == {pod_uid}:
                for driver in list(each.drivers):
                    await self._ask(driver, "NodeUnprepareResources", each)
                    del each.drivers[driver]
                self._known.pop((each.namespace, each.name), None)
            each.pods.discard(pod_uid)
        if own:
            self._save()

    async def keep_only(self, pods: Container[str]) -> None:
        """Unprepare the claims of all other pods, whose end was not observed."""
        gone = {each for known in self._known.values() for each in known.pods if each not in pods}
        for each in sorted(gone):
            try:
                await self.unprepare(each)
            except (ConfigFailure, OSError) as error:
                log.warning("resource claims not released yet pod=%s: %s", each, error)

    # ------------------------------------------------------------ drivers

    def _plugin(self, driver: str) -> Plugin:
        plugin = self.registry.find(DRA_PLUGIN, driver)
        if plugin is None:
            raise ConfigFailure(f"DRA driver {driver} is not registered")
        return plugin

    async def _ask(self, driver: str, name: str, claim: Prepared) -> Any:
        """Return the driver's response for one claim. Raises ConfigFailure."""
        from k8slite.kubelet.devices.claim_messages import MESSAGES, VERSIONS, method

        plugin = self._plugin(driver)
        version = next(each for each in VERSIONS if each in plugin.versions)
        request = MESSAGES["Claims"]()
        request.claims.add(namespace=claim.namespace, uid=claim.uid, name=claim.name)
        answer = await ask(plugin, method(version, name), request, ANSWER_SECONDS)
        entries: Mapping[str, Any] = {each.key: each.value for each in answer.claims}
        if claim.uid not in entries:
            raise ConfigFailure(f"{name} skipped 1 ResourceClaims")
        if entries[claim.uid].error:
            text = f"{name} failed for ResourceClaim {claim.name}"
            raise ConfigFailure(f"{text}: {entries[claim.uid].error}")
        return entries[claim.uid]
