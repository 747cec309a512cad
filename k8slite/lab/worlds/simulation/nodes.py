"""The nodes of a simulated cluster: fake containers, and pods that answer HTTP.

A container runs no code. It is a timer (`kubelet/runtime/fake.py`). In a complete cluster each pod
also has a host of its own, which answers every request on any port while a container runs. Probes
and requests to Services travel there over the simulated network, so they feel its faults.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection
from typing import Any, Final

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.kubelet.kubelet import Kubelet
from k8slite.kubelet.network import LoopbackNetwork
from k8slite.kubelet.runtime.fake import FakeRuntime, life_of
from k8slite.kubelet.runtime.interface import (
    ContainerState,
    ContainerStatus,
    PodNetwork,
    SandboxConfig,
    SandboxStatus,
)
from k8slite.lab.targets.pods import PodInfo
from k8slite.proxy.table import Table
from netsim import SimHost, World
from raftkv.base.host import Address
from raftkv.base.nursery import open_background
from raftkv.base.streams import GONE

POD_PORT: Final = 80
"""Where the host of a pod listens. Connections to any of its ports are sent there."""
KILLED: Final = 137
HELD_SECONDS: Final = 0.1
REQUEST_BYTES_MAX: Final = 65536


@attrs.define(eq=False)
class SimPod:
    """A sandbox on a node. `host` is None if pods have no network."""

    info: PodInfo
    uid: str
    ip: str
    host: SimHost | None
    pauses: int = 0
    """The number of faults that keep it paused."""


class SimNode:
    """A simulated node's state apart from its kubelet and proxy. A host crash loses all of it."""

    def __init__(self, world: World, number: int, *, networked: bool) -> None:
        self.world = world
        self.name = f"node-{number}"
        self.ip = f"10.0.{number // 256 * 2}.{number % 256}"
        self.pod_cidr = f"10.{244 - number // 256}.{number % 256}.0/24"
        self.host = world.host(self.name, self.ip)
        self.networked = networked
        self.pods: dict[str, SimPod] = {}
        """The node's pods, by the id of their sandbox."""
        self.table: Table | None = None
        """The rules that its proxy wrote last. Like those of a kernel, they outlive the proxy."""
        self.pod_hosts: dict[str, PodInfo] = {}
        """All pods that ever had a host on this node, by the name of that host."""
        self.held_pods: list[Callable[[PodInfo], bool]] = []
        """Tests for the pods whose containers a fault keeps from starting."""
        self._holds = self._pauses = 0
        self.kubelet: Kubelet | None = None
        self._runtime: _Runtime | None = None
        self._sandboxes = 0
        self.host.start(self._run)

    async def _run(self) -> None:
        self.pods, self.table = {}, None
        pods = self.pods
        try:
            async with open_background() as nursery:
                self._runtime = _Runtime(self, nursery)
                await trio.sleep_forever()
        finally:
            for pod in pods.values():
                if pod.host is not None:
                    self.world.crash(pod.host, power=True)
            pods.clear()

    async def runtime(self) -> tuple[FakeRuntime, PodNetwork]:
        """The runtime and the pod network of the current boot."""
        while self._runtime is None or self._runtime.life is not self.host.life:
            await trio.lowlevel.checkpoint()
        return self._runtime, self._runtime.network

    def power_off(self) -> None:
        """Cut the node's power. It stays off until `release`."""
        self._holds += 1
        self.world.crash(self.host, power=True)

    def release(self) -> None:
        self._holds -= 1
        if not self._holds:
            self.world.restart_nowait(self.host)

    def pause(self) -> None:
        """Stop the timers of its containers until `resume`."""
        self._pauses += 1
        self.world.pause(self.host, alone=True)

    def resume(self) -> None:
        self._pauses -= 1
        if not self._pauses:
            self.world.resume(self.host, alone=True)

    # The interface `proxy.writer.Writer`

    async def sync(self, table: Table) -> list[str]:
        self.table = dict(table)
        return []

    async def check(self) -> None:
        """Do nothing, since nothing removes the proxy's rules in a simulation."""

    async def cleanup(self) -> None:
        self.table = None

    # Pods

    def pod_object(self, uid: str) -> Obj:
        """A pod as the kubelet knows it; {} if it does not."""
        pods = self.kubelet.pods() if self.kubelet is not None else ()
        return next((pod for pod in pods if pod["metadata"]["uid"] == uid), {})

    def add_pod(self, sandbox: SandboxStatus, config: SandboxConfig) -> None:
        known = self.pod_object(config.pod_uid) or {"metadata": {"uid": config.pod_uid}}
        obj = {**known, "status": {"phase": "Running"}}
        labels = self.kubelet.node().get("metadata", {}).get("labels", {}) if self.kubelet else {}
        info = PodInfo(config.namespace, config.name, self.name, config.labels, labels, obj)
        self._sandboxes += 1
        name = f"pod/{info.key}@{self.name}/{self._sandboxes}"
        host = self.world.host(name) if self.networked else None
        self.pods[sandbox.id] = SimPod(info, config.pod_uid, sandbox.ip, host)
        if host is not None:
            self.pod_hosts[name] = info
            host.start(_serve_http, host, config.name)
            self.world.crash(host, power=False)  # connections are refused until a container runs

    def remove_pod(self, sandbox_id: str) -> None:
        if (pod := self.pods.pop(sandbox_id, None)) and pod.host is not None:
            self.world.crash(pod.host, power=False)

    def is_held(self, pod: PodInfo) -> bool:
        return any(test(pod) for test in self.held_pods)

    def containers_of(self, pod: SimPod) -> list[ContainerStatus]:
        """The running containers of a pod."""
        return self._runtime.running(pod.uid) if self._runtime and self.host.alive else []

    def kill_pod(self, pod: SimPod, names: Collection[str] = ()) -> int:
        """Kill these containers of a pod, by default all. Returns how many were running."""
        running = [each for each in self.containers_of(pod) if not names or each.name in names]
        for container in running:
            assert self._runtime is not None
            self._runtime.exit(container.id, KILLED)
        return len(running)

    def pause_pod(self, pod: SimPod) -> None:
        pod.pauses += 1
        if pod.host is not None:
            self.world.pause(pod.host)

    def resume_pod(self, pod: SimPod) -> None:
        pod.pauses -= 1
        if pod.host is not None and not pod.pauses:
            self.world.resume(pod.host)


class _Runtime(FakeRuntime):
    """A simulated runtime that reports pod events to its node and probes over the network."""

    def __init__(self, node: SimNode, nursery: trio.Nursery) -> None:
        super().__init__(node.host, life_of, nursery)
        self._node = node
        self.life = node.host.life
        self.network = LoopbackNetwork(node.pod_cidr)

    def running(self, pod_uid: str) -> list[ContainerStatus]:
        statuses = (container.status for container in self._by_pod.get(pod_uid, {}).values())
        return [status for status in statuses if status.state is ContainerState.RUNNING]

    async def run_pod_sandbox(self, config: SandboxConfig, network: PodNetwork) -> SandboxStatus:
        status = await super().run_pod_sandbox(config, network)
        self._node.add_pod(status, config)
        return status

    async def stop_pod_sandbox(self, sandbox_id: str, network: PodNetwork) -> None:
        await super().stop_pod_sandbox(sandbox_id, network)
        self._node.remove_pod(sandbox_id)

    async def start_container(self, container_id: str) -> None:
        node = self._node
        status = self._get(container_id).status
        while (pod := node.pods.get(status.sandbox_id)) and node.is_held(pod.info):
            await trio.sleep(HELD_SECONDS)
        await super().start_container(container_id)
        pod = node.pods.get(status.sandbox_id)
        if pod is not None and pod.host is not None and not status.init:
            node.world.restart_nowait(pod.host)
            if pod.pauses:
                node.world.pause(pod.host)

    def _end(self, container: Any, exit_code: int, *, reason: str = "", message: str = "") -> None:
        super()._end(container, exit_code, reason=reason, message=message)
        pod = self._node.pods.get(container.status.sandbox_id)
        if pod is not None and pod.host is not None and not self.running(pod.uid):
            self._node.world.crash(pod.host, power=False)

    async def probe(self, container_id: str, kind: str) -> bool | None:
        status = self._get(container_id).status
        pod = self._node.pods.get(status.sandbox_id)
        if not await super().probe(container_id, kind):
            return False
        if pod is None or (pod.host is None and not pod.pauses):
            return True
        probe = self._probe_of(pod, status.name, kind)
        with trio.move_on_after(probe.get("timeoutSeconds") or 1), contextlib.suppress(*GONE):
            if pod.host is not None and "exec" not in probe:
                async with await self._host.net.open_stream(Address(pod.host.name, POD_PORT)) as s:
                    if "tcpSocket" in probe:
                        return True  # the kernel accepts it, also for a paused process
                    await s.send_all(b"GET / HTTP/1.1\r\n\r\n")
                    return bool(await s.receive_some())
            if not pod.pauses or "tcpSocket" in probe:
                return True
            await trio.sleep_forever()
        return False

    def _probe_of(self, pod: SimPod, container: str, kind: str) -> Obj:
        spec = self._node.pod_object(pod.uid).get("spec", {})
        containers = (*spec.get("containers", ()), *spec.get("initContainers", ()))
        return next((c.get(f"{kind}Probe") or {} for c in containers if c["name"] == container), {})


async def _serve_http(host: SimHost, name: str) -> None:
    """Answer each request with the name of the pod, and close its connection."""
    body = f"{name}\n".encode()
    response = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\nConnection: close\r\n\r\n" % len(body)

    async def answer(stream: trio.abc.Stream) -> None:
        with contextlib.suppress(*GONE):
            async with stream:
                request = b""
                while b"\r\n\r\n" not in request and len(request) < REQUEST_BYTES_MAX:
                    if not (data := await stream.receive_some()):
                        return
                    request += data
                await stream.send_all(response + body)

    listener = await host.net.listen(Address("", POD_PORT))
    async with trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(answer, await listener.accept())
