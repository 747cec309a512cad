"""Relays `hostPort`s of pods for clients on the machine.

With root these ports are rules in the node's namespace, which the machine can reach. Nodes of
non-root users and nodes that are processes can only be reached at loopback addresses, which need
relays.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from math import inf
from typing import Final

import trio

from k8slite.api.meta import Obj
from k8slite.client.informer import Informer
from k8slite.proxy.table import Endpoint, Key, ServicePort, Table
from k8slite.proxy.writer import Writer

log = logging.getLogger(__name__)

EVERYWHERE: Final = ("", "0.0.0.0", "::")
RETRY_SECONDS: Final = 5.0


def pod_ports(pods: Iterable[Obj], node_addresses: Sequence[str], *, ready: bool) -> Table:
    """Return the host ports of pods, as a table of Services. Pure.

    If `ready` is true, only include ready pods. A pod that shares the machine's addresses needs its
    port itself, and would find it taken.
    """
    table: dict[Key, ServicePort] = {}
    for pod in pods:
        spec = pod["spec"]
        status = pod.get("status") or {}
        if not status.get("podIP") or status.get("phase") != "Running" or spec.get("hostNetwork"):
            continue
        conditions = {each["type"]: each["status"] for each in status.get("conditions") or ()}
        if ready and conditions.get("Ready") != "True":
            continue
        sidecars = [c for c in spec.get("initContainers") or () if c.get("restartPolicy")]
        for container in (*spec["containers"], *sidecars):
            for port in container.get("ports") or ():
                if port.get("hostPort"):
                    entry = _entry(pod, port, node_addresses)
                    table[entry.key, entry.protocol, entry.family] = entry
    return table


def _entry(pod: Obj, port: Obj, node_addresses: Sequence[str]) -> ServicePort:
    ip = pod["status"]["podIP"]
    where = port.get("hostIP") or ""
    number = port["hostPort"]
    of_node = where in EVERYWHERE or where in node_addresses
    return ServicePort(
        namespace=pod["metadata"]["namespace"],
        name=pod["metadata"]["name"],
        port_name=f"hostPort {number}",
        protocol=port.get("protocol") or "TCP",
        cluster_ip=ip,
        port=number,
        node_port=number if of_node else 0,
        external_ips=() if of_node else (where,),
        endpoints=(Endpoint(ip, port["containerPort"], local=True),),
    )


class PodPorts:
    """Relays the host ports of a node's pods while its `run` task is running."""

    def __init__(
        self, pods: Informer, writer: Writer, node_addresses: Sequence[str], *, ready: bool
    ) -> None:
        self._pods = pods
        self._writer = writer
        self._node_addresses = node_addresses
        self._ready = ready
        self._dirty = trio.Event()
        self.problems: list[str] = []
        """What could not be relayed, one sentence for each problem."""

    async def run(self) -> None:
        await self._pods.wait_synced()
        self._pods.add_handler(lambda old, new: self._dirty.set())
        table: Table = {}
        while True:
            self._dirty = trio.Event()
            wanted = pod_ports(self._pods.list(), self._node_addresses, ready=self._ready)
            if wanted != table or self.problems:
                problems = await self._writer.sync(wanted)
                table = wanted
                for problem in problems if problems != self.problems else ():
                    log.warning("problem=%s", problem)
                self.problems = problems
            with trio.move_on_after(RETRY_SECONDS if self.problems else inf):
                await self._dirty.wait()
