"""The node, node lifecycle and route controllers of the cloud controller manager.

All nodes of this cloud are compared with its machines every few seconds, and after each change of a
Node. A new node gets its provider ID, zone, region, type and addresses, and the labels and taints
of its machine. Then its `uninitialized` taint is removed. Nodes whose machine no longer exists are
deleted. Nodes of other clouds are ignored.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping
from typing import Final

import trio

from k8slite.api.kinds import NODES
from k8slite.api.meta import Obj, format_time, get_condition
from k8slite.api.status import ApiError
from k8slite.client.api import Api
from k8slite.client.errors import ClientError
from k8slite.client.events import EventRecorder
from k8slite.client.informer import Informer
from k8slite.client.item_errors import ItemErrors, uncontained
from k8slite.cloud.machines import MachineProvider, NodeAddresses, RouteProvider, VirtualMachine
from raftkv.base.alarm import until_beat
from raftkv.base.host import Host

log = logging.getLogger(__name__)

UNINITIALIZED: Final = "node.cloudprovider.kubernetes.io/uninitialized"
MARKS: Final = "k8slite.io/described"
"""The annotation with the labels and taints that a node was last given. They are given only once,
so that users can change them.
"""
NAME: Final = "cloud-node-controller"
LOOK_SECONDS: Final = 2.0
"""The interval between checks of the cloud when no Node changes."""
PAUSE_SECONDS_PER_NODE: Final = 0.001
"""A round looks at all nodes, so in a large cluster changes gather between rounds."""


def marks_on(node: Obj) -> Obj:
    """Return the `marks` of its machine that a node has been given."""
    try:
        marks = json.loads(node["metadata"]["annotations"][MARKS])
        taints = [{"key": "", "effect": "", **taint} for taint in marks["taints"]]
        return {"labels": {**marks["labels"]}, "taints": taints}
    except (LookupError, TypeError, ValueError):  # it has none, or a user has edited them
        return {}


def metadata_patch(node: Obj, machine: VirtualMachine) -> Obj | None:
    """Return a merge patch with the machine's properties that are missing in the node.

    Existing labels are kept, unless the machine's marks have changed. Pure.
    """
    labels = node["metadata"].get("labels") or {}
    wanted = {
        "topology.kubernetes.io/zone": machine.zone,
        "topology.kubernetes.io/region": machine.region,
        "node.kubernetes.io/instance-type": machine.type,
    }
    missing: Obj = {name: value for name, value in wanted.items() if name not in labels}
    metadata = {"labels": missing, "resourceVersion": node["metadata"]["resourceVersion"]}
    spec: Obj = {} if node["spec"].get("providerID") else {"providerID": machine.provider_id}
    taints = node["spec"].get("taints") or []
    kept = [taint for taint in taints if taint["key"] != UNINITIALIZED]
    if (old := marks_on(node)) != (new := machine.marks):
        metadata["annotations"] = {MARKS: json.dumps(new) if new else None}
        missing |= {name: wanted.get(name) for name in old.get("labels", ())}
        missing |= new.get("labels", {})
        ours = {(t["key"], t["effect"]) for marks in (old, new) for t in marks.get("taints", ())}
        kept = [t for t in kept if (t["key"], t["effect"]) not in ours] + new.get("taints", [])
    if kept != taints:
        spec["taints"] = kept
    return {"metadata": metadata, "spec": spec} if missing or spec or old != new else None


def status_patch(node: Obj, machine: VirtualMachine, *, routed: bool, now: float) -> Obj | None:
    """Return a strategic merge patch with missing addresses of the machine, and the
    NetworkUnavailable condition.

    Pure.
    """
    status = node.get("status") or {}
    told = {
        (each.get("type", ""), each.get("address", "")) for each in status.get("addresses") or ()
    }
    patch: Obj = {}
    if not told.issuperset(machine.addresses):
        others = [{"type": t, "address": a} for t, a in sorted(told - set(machine.addresses))]
        of_machine = [{"type": kind, "address": address} for kind, address in machine.addresses]
        patch["addresses"] = [*of_machine, *others, {"$patch": "replace"}]
    condition = get_condition(node, "NetworkUnavailable")
    if routed and (condition is None or condition["status"] != "False"):
        patch["conditions"] = [
            {
                "type": "NetworkUnavailable",
                "status": "False",
                "reason": "RouteCreated",
                "message": "RouteController created a route",
                "lastHeartbeatTime": format_time(now),
                "lastTransitionTime": format_time(now),
            }
        ]
    return {"status": patch} if patch else None


def routes_of(nodes: Mapping[str, Obj]) -> dict[str, NodeAddresses]:
    """Return the routes for nodes that have a pod CIDR and an address. Pure."""
    found = {}
    for name, node in nodes.items():
        addresses = (node.get("status") or {}).get("addresses") or ()
        address = next(
            (a.get("address", "") for a in addresses if a.get("type") == "InternalIP"), ""
        )
        if node["spec"].get("podCIDR") and address:
            found[name] = NodeAddresses(address, node["spec"]["podCIDR"])
    return found


def _ours(node: Obj) -> tuple[object, ...]:
    """Return the fields of a node that the cloud controllers use."""
    addresses = (node.get("status") or {}).get("addresses")
    return node["spec"], node["metadata"].get("labels"), addresses


class NodeController:
    """Reconciles Nodes with the cloud's machines. `routes` is None if there is no network."""

    def __init__(
        self,
        api: Api,
        host: Host,
        machines: MachineProvider,
        routes: RouteProvider | None,
        nodes: Informer,
        events: EventRecorder,
        errors: ItemErrors | None = None,
    ) -> None:
        self._contained = errors.contained if errors else uncontained
        self._api = api
        self._host = host
        self._machines = machines
        self._routes = routes
        self._nodes = nodes
        self._events = events
        self._dirty = trio.Event()
        nodes.add_handler(self._changed)

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        """Schedule a sync if a node changed, ignoring heartbeats, which can be hundreds
        a second.
        """
        if old is None or new is None or _ours(old) != _ours(new):
            self._dirty.set()

    async def run(self) -> None:
        """Reconcile nodes and routes until cancelled."""
        await self._nodes.wait_synced()
        while True:
            self._dirty = trio.Event()
            with self._contained(NAME, None):
                await self._look()
            await trio.sleep(len(self._nodes.list()) * PAUSE_SECONDS_PER_NODE)
            with trio.move_on_after(until_beat(self._host.now(), LOOK_SECONDS)):
                await self._dirty.wait()

    async def _look(self) -> None:
        machines = self._machines.list()
        if machines is None:
            return
        here: dict[str, Obj] = {}
        for node in self._nodes.list():
            name = node["metadata"]["name"]
            provider_id = node["spec"].get("providerID") or ""
            if name in machines and machines[name].provider_id == (
                provider_id or machines[name].provider_id
            ):
                here[name] = node
            elif self._machines.is_ours(provider_id):
                with self._contained(NAME, node):
                    await self._delete(node)
        routed = await self._route(here)
        for name, node in here.items():
            with self._contained(NAME, node):
                await self._tell(node, machines[name], routed=name in routed)

    async def _delete(self, node: Obj) -> None:
        name, uid = node["metadata"]["name"], node["metadata"]["uid"]
        log.warning("deleting node=%s: its machine is gone", name)
        self._events.event(
            {"apiVersion": "v1", "kind": "Node", **node},
            "Normal",
            "DeletingNode",
            f"Deleting node {name} because it does not exist in the cloud provider",
        )
        try:
            await self._api.delete(NODES, name, uid=uid)
        except (ApiError, ClientError) as error:
            log.info("retry node=%s error=%s", name, error)

    async def _route(self, nodes: Mapping[str, Obj]) -> Mapping[str, NodeAddresses]:
        """Create the routes, and return the nodes that have one."""
        if self._routes is None:
            return {}
        wanted = routes_of(nodes)
        try:
            await trio.to_thread.run_sync(self._routes.ensure, wanted)
        except OSError as error:
            log.warning("routes: %s", error)
            return {}
        return wanted

    async def _tell(self, node: Obj, machine: VirtualMachine, *, routed: bool) -> None:
        name = node["metadata"]["name"]
        status = status_patch(node, machine, routed=routed, now=self._host.now())
        try:
            if status is not None:
                node = await self._api.patch(
                    NODES, name, None, status, type="strategic", subresource="status"
                )
            if (about := metadata_patch(node, machine)) is not None:
                await self._api.patch(NODES, name, None, about)
        except (ApiError, ClientError) as error:
            log.info("retry node=%s error=%s", name, error)
