"""Registers the Node, renews its Lease, and updates its status."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Collection, Mapping, Sequence

import trio

from k8slite.api.kinds import LEASES, NODES
from k8slite.api.meta import Obj, format_micro_time
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError, ignoring
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.node.node import (
    Machine,
    make_node,
    node_status,
    same_but_heartbeat,
    status_patch,
)
from k8slite.kubelet.runtime.interface import Image, Runtime
from raftkv.base.alarm import until_beat
from raftkv.base.host import Host

log = logging.getLogger(__name__)

NAMESPACE = "kube-node-lease"
RETRY_SECONDS_MIN, RETRY_SECONDS_MAX = 0.1, 7.0
NETWORK_POLL_SECONDS = 5.0
"""How often a node checks its CNI plugins, as Kubernetes' kubelet checks its runtime."""
NETWORK_RETRY_SECONDS = 0.5
"""The same while they are not ready."""
IMAGES_SECONDS = 5.0
"""The timeout for listing images; after it, the status contains the previous list."""


class Heartbeat:
    def __init__(
        self,
        api: Api,
        config: KubeletConfig,
        host: Host,
        runtime: Runtime,
        machine: Machine,
        port: int,
        *,
        pressures: Callable[[], Collection[str]] = frozenset,
        devices: Callable[[], Mapping[str, tuple[int, int]]] = dict,
        volumes: Callable[[], Sequence[str]] = tuple,
    ) -> None:
        self._api = api
        self._config = config
        self._host = host
        self._runtime = runtime
        self._machine = machine
        self._port = port
        self._node: Obj = {}
        self._reported_at = 0.0
        self._lease: Obj | None = None
        self.pressures = pressures
        """The current pressure conditions."""
        self.devices = devices
        """The total and healthy number of devices by resource."""
        self.volumes = volumes
        """Mounted volumes, as named by attachers."""
        self._hurry = trio.Event()
        self._images: list[Image] = []
        self._network_problem = ""
        self.has_rebooted = False
        """Whether `register` found the Node with the ID of an earlier boot."""

    def node(self) -> Obj:
        """Return the Node as last read."""
        return self._node

    async def refresh(self) -> None:
        """Read the Node again, if the API server is available."""
        with contextlib.suppress(*REQUEST_ERRORS):
            self._node = await self._api.get(NODES, self._config.node_name)

    async def register(self) -> None:
        """Create the Node, or take over an existing one of that name. Retries until it succeeds."""
        delay = RETRY_SECONDS_MIN
        await self._check_network()
        while True:
            try:
                self._node = await self._register_once()
                await self._report(force=True)
                return
            except REQUEST_ERRORS as error:
                log.warning("cannot register node=%s: %s", self._config.node_name, error)
            await trio.sleep(delay)
            delay = min(delay * 2, RETRY_SECONDS_MAX)

    async def _register_once(self) -> Obj:
        wanted = make_node(self._config, self._machine)
        wanted["status"] = await self._status({})
        initial = {**self._config.initial_labels, **wanted["metadata"]["labels"]}
        metadata = {**wanted["metadata"], "labels": initial}
        with ignoring(CONFLICT):
            return await self._api.create(NODES, {**wanted, "metadata": metadata})
        found = await self._api.get(NODES, self._config.node_name)
        earlier = ((found.get("status") or {}).get("nodeInfo") or {}).get("bootID")
        self.has_rebooted |= bool(earlier) and earlier != wanted["status"]["nodeInfo"]["bootID"]
        labels = found["metadata"].get("labels") or {}
        missing = {k: v for k, v in wanted["metadata"]["labels"].items() if labels.get(k) != v}
        patch: Obj = {"metadata": {"labels": missing}} if missing else {}
        if self._config.pod_cidr and not found["spec"].get("podCIDR"):
            patch["spec"] = {k: wanted["spec"][k] for k in ("podCIDR", "podCIDRs")}
        if patch:
            found = await self._api.patch(NODES, self._config.node_name, None, patch)
        return found

    async def _status(self, old: Obj) -> Obj:
        if not self._runtime.problem:
            with trio.move_on_after(IMAGES_SECONDS):
                self._images = await self._runtime.list_images()
        return node_status(
            self._config,
            self._machine,
            old=old,
            port=self._port,
            runtime=f"{self._runtime.name}://{self._runtime.version}",
            images=self._images,
            now=self._host.now(),
            pressures=self.pressures(),
            devices=self.devices(),
            volumes=self.volumes(),
            problem=self._runtime.problem or self._network_problem,
            features=self._runtime.features,
        )

    async def _report(self, *, force: bool = False) -> None:
        """Write the status if it has changed, or if the last report is too old."""
        old = self._node.get("status") or {}
        new = await self._status(old)
        due = self._reported_at + self._config.timings.node_status_report
        if not force and same_but_heartbeat(old, new) and self._host.now() < due:
            return
        name = self._config.node_name
        self._node = await self._api.patch(
            NODES, name, None, status_patch(old, new), type="strategic", subresource="status"
        )
        self._reported_at = self._host.now()

    def trigger_now(self) -> None:
        """Report the status soon, as others wait for a change."""
        self._hurry.set()

    async def report_status(self) -> None:
        """Read the Node periodically and update its status. Runs until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch_network)
            await self._keep_reporting()

    async def _keep_reporting(self) -> None:
        while True:
            with trio.move_on_after(self._pause(self._config.timings.node_status)):
                await self._hurry.wait()
            self._hurry = trio.Event()  # a change during this report needs another report
            try:
                self._node = await self._api.get(NODES, self._config.node_name)
                await self._report()
            except REQUEST_ERRORS as error:
                log.warning("node status not written node=%s: %s", self._config.node_name, error)

    async def _watch_network(self) -> None:
        """Report changes of the pod network. A slow plugin must not delay other reports."""
        while self._config.network_problem is not None:
            before = self._network_problem
            await trio.sleep(NETWORK_RETRY_SECONDS if before else NETWORK_POLL_SECONDS)
            await self._check_network()
            if bool(self._network_problem) != bool(before):  # its words may change at each call
                self.trigger_now()

    async def _check_network(self) -> None:
        if self._config.network_problem is not None:
            self._network_problem = await self._config.network_problem()

    async def renew_lease(self) -> None:
        """Renew the Lease, with a short back-off after failures. Runs until cancelled."""
        retry = RETRY_SECONDS_MIN
        while True:
            try:
                await self._renew()
            except REQUEST_ERRORS as error:
                log.warning("lease not renewed node=%s: %s", self._config.node_name, error)
                self._lease = None
                await trio.sleep(retry)
                retry = min(retry * 2, self._config.timings.lease)
                continue
            retry = RETRY_SECONDS_MIN
            await trio.sleep(self._pause(self._config.timings.lease))

    def _pause(self, period: float) -> float:
        """Return the delay until the next heartbeat.

        Unless `on_beat` is set, it has up to 2% of jitter, so that nodes started together drift
        apart.
        """
        if self._config.timings.on_beat:
            return until_beat(self._host.now(), period)
        return period * (1 + 0.04 * (self._host.rng.random() - 0.5))

    async def _renew(self) -> None:
        name = self._config.node_name
        if self._lease is None:
            try:
                self._lease = await self._api.get(LEASES, name, NAMESPACE)
            except ApiError as error:
                if error.code != NOT_FOUND:
                    raise
                self._lease = await self._api.create(LEASES, self._fresh_lease())
                return
        spec = {
            **(self._lease.get("spec") or {}),
            "holderIdentity": name,
            "leaseDurationSeconds": self._config.timings.lease_duration,
            "renewTime": format_micro_time(self._host.now()),
        }
        self._lease = await self._api.update(LEASES, {**self._lease, "spec": spec})

    def _fresh_lease(self) -> Obj:
        name = self._config.node_name
        owner = {
            "apiVersion": "v1",
            "kind": "Node",
            "name": name,
            "uid": self._node["metadata"]["uid"],
        }
        return {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": name, "namespace": NAMESPACE, "ownerReferences": [owner]},
            "spec": {
                "holderIdentity": name,
                "leaseDurationSeconds": self._config.timings.lease_duration,
                "renewTime": format_micro_time(self._host.now()),
            },
        }
