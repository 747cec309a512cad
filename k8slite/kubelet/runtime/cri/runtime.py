"""Runs pods with a container runtime that supports CRI, such as containerd.

The runtime owns the state of sandboxes and containers. This module owns only the pods' addresses,
as the kubelet's own pod network connects the pods, with every runtime. There is a record for each
sandbox, `ROOT/runtime/sandboxes/ID.json`. A sandbox without a record was not completely created,
and is not ready.

Debian's containerd sends no CRI events, so `watch` polls once a second, like Kubernetes' kubelet.
"""

from __future__ import annotations

import contextlib
import json
import logging
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.kubelet.images.credentials import Credential
from k8slite.kubelet.images.garbage import Plan, Policy
from k8slite.kubelet.runtime.cri import external, sandbox_network
from k8slite.kubelet.runtime.cri.client import CriClient, Unreachable
from k8slite.kubelet.runtime.cri.config import (
    NODE_LABEL,
    UID_LABEL,
    container_message,
    container_status,
    handlers_of,
    network_problem,
    resources_message,
    sandbox_config,
    sandbox_message,
    sandbox_status,
    seconds_up,
    usage_of,
)
from k8slite.kubelet.runtime.cri.containerd import Containerd
from k8slite.kubelet.runtime.cri.images import CriImages
from k8slite.kubelet.runtime.cri.logs import is_full, rotate
from k8slite.kubelet.runtime.cri.messages import MESSAGES
from k8slite.kubelet.runtime.cri.streams import Executions, run_stream
from k8slite.kubelet.runtime.interface import (
    EVENTS_MAX,
    ConfigFailure,
    ContainerConfig,
    ContainerNotFound,
    ContainerState,
    ContainerStatus,
    DiskUsage,
    ExecResult,
    Features,
    Image,
    PodNetwork,
    Resources,
    RuntimeFailure,
    SandboxConfig,
    SandboxStatus,
    StartFailure,
    Usage,
)
from k8slite.kubelet.runtime.local.execute import EXEC_OUTPUT_MAX
from k8slite.kubelet.runtime.local.images import Images
from k8slite.kubelet.runtime.local.oci import cgroups
from k8slite.kubelet.runtime.local.ports import connect_in_namespace
from k8slite.kubelet.runtime.local.records import read_json, write_json
from k8slite.kubelet.runtime.local.usage import check_fits
from k8slite.kubelet.runtime.streams import Streams
from raftkv.base.host import Host

log = logging.getLogger(__name__)

START_SECONDS: Final = 10.0
"""How long a newly started runtime may take to respond."""
POLL_SECONDS: Final = 0.05
WATCH_SECONDS: Final = 1.0
LOGS_EVERY: Final = 10
"""How many polls there are between checks of the logs' sizes."""


class CriRuntime:
    """A `Runtime` that delegates to a CRI runtime.

    Created by `open_cri_runtime`. `own` is None if the runtime is managed externally.
    """

    features = Features(mounts=True, real_processes=True, limits=True, shared_processes=True)

    def __init__(
        self,
        root_dir: Path,
        host: Host,
        client: CriClient,
        images: CriImages,
        volumes: Images,
        own: Containerd | None,
    ) -> None:
        self.name = self.version = ""
        self._host = host
        self._client = client
        self._images = images
        self._volumes = volumes
        self._own = own
        self._root = root_dir
        self._records = root_dir / "runtime" / "sandboxes"
        self._logs = root_dir / "logs"
        self._node = cgroups.parent_of(root_dir)
        self._announce, self.events = trio.open_memory_channel[str](EVENTS_MAX)
        self._statuses: dict[str, ContainerStatus] = {}
        self._executions = Executions()

    @property
    def problem(self) -> str:
        return self._client.problem

    async def learn_name(self) -> None:
        """Read the runtime's name, version and handlers. Raises RuntimeFailure."""
        until = trio.current_time() + START_SECONDS
        while True:
            try:
                answer = await self._client.call("Version", version="v1")
                status = await self._client.call("Status", verbose=True)
                break
            except Unreachable:
                if trio.current_time() > until:
                    raise
                await trio.sleep(POLL_SECONDS)
        self.name, self.version = answer.runtime_name, answer.runtime_version
        self.features = attrs.evolve(self.features, handlers=handlers_of(status))

    # ------------------------------------------------------------ events and listing

    def _changed(self, pod_uid: str) -> None:
        with contextlib.suppress(trio.WouldBlock):  # may be lost; the periodic relist corrects that
            self._announce.send_nowait(pod_uid)

    async def watch(self) -> None:
        """Send events for changes, and rotate full logs."""
        before: set[tuple[str, str, int]] = set()
        looks = 0
        while True:
            found = [*await self._sandbox_messages(), *await self._container_messages()]
            now = {(each.labels[UID_LABEL], each.id, each.state) for each in found}
            for uid in {uid for uid, _, _ in now ^ before}:
                self._changed(uid)
            before, looks = now, looks + 1
            if looks % LOGS_EVERY == 0:
                await self._rotate_logs()
            await trio.sleep(WATCH_SECONDS)

    async def _rotate_logs(self) -> None:
        for status in await self.list_containers():
            if status.state is ContainerState.RUNNING and is_full(status.log_path):
                rotate(status.log_path)
                try:
                    await self._client.call("ReopenContainerLog", container_id=status.id)
                except RuntimeFailure as error:
                    log.warning("cannot reopen log=%s after rotation: %s", status.log_path, error)

    def _labels(self, pod_uid: str | None) -> dict[str, str]:
        return {NODE_LABEL: self._node, **({} if pod_uid is None else {UID_LABEL: pod_uid})}

    async def _sandbox_messages(self, pod_uid: str | None = None) -> Sequence[Any]:
        only = MESSAGES["PodSandboxFilter"](label_selector=self._labels(pod_uid))
        answer = await self._client.call("ListPodSandbox", filter=only)
        found: Sequence[Any] = answer.items
        return found

    async def _container_messages(self, pod_uid: str | None = None) -> Sequence[Any]:
        only = MESSAGES["ContainerFilter"](label_selector=self._labels(pod_uid))
        answer = await self._client.call("ListContainers", filter=only)
        found: Sequence[Any] = answer.containers
        return found

    # ------------------------------------------------------------ sandboxes

    def _record(self, sandbox_id: str) -> Path:
        return self._records / f"{sandbox_id}.json"

    def _sandbox(self, message: Any) -> SandboxStatus:
        record = read_json(self._record(message.id)) or {"ip": "", "connected": False}
        return sandbox_status(message, ip=record["ip"], connected=record["connected"])

    def _sandbox_message(self, config: SandboxConfig, *, privileged: bool = False) -> Any:
        # The cgroup driver of an external runtime is unknown.
        group = f"/{self._node}/pod{config.pod_uid}" if self._own is not None else ""
        return sandbox_message(
            config,
            node=self._node,
            log_directory=str(self._logs),
            cgroup_parent=group,
            privileged=privileged,
        )

    async def run_pod_sandbox(self, config: SandboxConfig, network: PodNetwork) -> SandboxStatus:
        await self._check_sandbox(config)
        record = {"ip": "", "connected": True, "netns": None}

        async def connect(netns: str) -> None:
            await trio.to_thread.run_sync(sandbox_network.prepare, netns)
            record["ip"] = await network.attach(config.pod_uid, netns, config.described())
            record["netns"] = netns

        async with contextlib.AsyncExitStack() as stack:
            if self._own is not None and config.handler and not config.host_network:
                early = sandbox_network.connecting_early(self._own.plugins, config.pod_uid, connect)
                await stack.enter_async_context(early)
            answer = await self._client.call(
                "RunPodSandbox",
                config=self._sandbox_message(config),
                runtime_handler=config.handler,
            )
        sandbox_id = answer.pod_sandbox_id
        try:
            if self._own is not None:
                cgroups.make_group(f"{self._node}/pod{config.pod_uid}", config.resources)
            else:
                external.record_id(self._root, sandbox_id)
            if not (config.host_network or record["netns"]):
                await connect(await self._netns(sandbox_id))
        except BaseException:
            with trio.CancelScope(shield=True):
                await self._abandon(sandbox_id)
            raise
        write_json(self._record(sandbox_id), record)
        for status in await self.list_pod_sandbox(config.pod_uid):
            if status.id == sandbox_id and status.ready:
                self._changed(config.pod_uid)
                return status
        raise RuntimeFailure(f"the sandbox of pod {config.namespace}/{config.name} died at once")

    async def _check_sandbox(self, config: SandboxConfig) -> None:
        """Refuse a sandbox that would hang, or run in the wrong network. Raises RuntimeFailure."""
        if self._own is not None:
            shims = [handler.name for handler in self._own.handlers if handler.shim]
            if config.host_network and config.handler in shims:
                raise RuntimeFailure(f'the handler "{config.handler}" does not support hostNetwork')
            await self._images.have_pause()
        elif not config.host_network:
            problem = network_problem(await self._client.call("Status"))
            if problem:
                raise RuntimeFailure(problem)

    async def _abandon(self, sandbox_id: str) -> None:
        try:
            await self._client.call("StopPodSandbox", pod_sandbox_id=sandbox_id)
            await self._client.call("RemovePodSandbox", pod_sandbox_id=sandbox_id)
        except RuntimeFailure as error:  # the kubelet removes it later, as it is not ready
            log.warning("sandbox=%s is left behind: %s", sandbox_id, error)

    async def _info(self, kind: str, **fields: Any) -> dict[str, Any]:
        """Return the additional information as JSON. Both containerd and CRI-O include the pid."""
        answer = await self._client.call(kind, verbose=True, **fields)
        info: dict[str, Any] = json.loads(answer.info.get("info") or "{}")
        return info

    async def _netns(self, sandbox_id: str) -> str:
        """Return the path of a sandbox's network namespace. Raises RuntimeFailure."""
        info = await self._info("PodSandboxStatus", pod_sandbox_id=sandbox_id)
        linux = (info.get("runtimeSpec") or {}).get("linux") or {}
        for namespace in linux.get("namespaces") or ():
            if namespace["type"] == "network" and namespace.get("path"):
                return str(namespace["path"])
        if not (pid := info.get("pid") or external.process_in(sandbox_id)):
            raise RuntimeFailure(
                "the container runtime does not tell where the pod's network namespace is"
            )
        return f"/proc/{pid}/ns/net"

    async def stop_pod_sandbox(self, sandbox_id: str, network: PodNetwork) -> None:
        record = read_json(self._record(sandbox_id))
        for message in await self._sandbox_messages():
            if message.id != sandbox_id:
                continue
            for container in await self._container_messages(message.labels[UID_LABEL]):
                if container.pod_sandbox_id == sandbox_id:
                    await self.stop_container(container.id, 0)
            if record is not None and record["connected"]:
                if not sandbox_config(message).host_network:
                    await network.detach(message.labels[UID_LABEL], record["netns"])
                write_json(self._record(sandbox_id), {**record, "connected": False})
            await self._client.call("StopPodSandbox", pod_sandbox_id=sandbox_id)
            self._changed(message.labels[UID_LABEL])

    async def remove_pod_sandbox(self, sandbox_id: str) -> None:
        with contextlib.suppress(ContainerNotFound):
            await self._client.call("RemovePodSandbox", pod_sandbox_id=sandbox_id)
        self._record(sandbox_id).unlink(missing_ok=True)
        external.forget_id(self._root, sandbox_id)

    async def list_pod_sandbox(self, pod_uid: str | None = None) -> list[SandboxStatus]:
        found = [self._sandbox(each) for each in await self._sandbox_messages(pod_uid)]
        return sorted(found, key=lambda status: status.created_at, reverse=True)

    # ------------------------------------------------------------ containers

    async def create_container(self, sandbox_id: str, config: ContainerConfig) -> str:
        sandbox = next((s for s in await self._sandbox_messages() if s.id == sandbox_id), None)
        if sandbox is None or not self._sandbox(sandbox).ready:
            raise ContainerNotFound(f"sandbox {sandbox_id} is not ready")
        image = await self._images.use(config.image)
        made_of = sandbox_config(sandbox)
        if config.log_path:
            Path(config.log_path).parent.mkdir(parents=True, exist_ok=True)
        if self._own is not None and config.resources.pids_max:  # CRI has no field for it
            group = f"{self._node}/pod{made_of.pod_uid}"
            cgroups.set_pids_max(group, config.resources.pids_max)
        try:
            message = container_message(
                config, made_of, image, node=self._node, log_directory=str(self._logs)
            )
        except UnicodeEncodeError:  # bytes of a Secret, in a variable or an argument
            raise ConfigFailure("a variable or argument is not UTF-8, which CRI asks for") from None
        answer = await self._client.call(
            "CreateContainer",
            pod_sandbox_id=sandbox_id,
            config=message,
            sandbox_config=self._sandbox_message(made_of, privileged=config.security.privileged),
        )
        if self._own is None:
            external.record_id(self._root, answer.container_id)
        self._changed(made_of.pod_uid)
        return str(answer.container_id)

    async def start_container(self, container_id: str) -> None:
        try:
            with trio.CancelScope(shield=True):  # to leave no half-started container
                await self._client.call("StartContainer", container_id=container_id)
        except RuntimeFailure as failure:
            raise StartFailure(str(failure)) from None
        self._changed((await self.container_status(container_id)).pod_uid)

    async def update_container(self, container_id: str, resources: Resources) -> None:
        check_fits((await self.usage()).get(container_id), resources)
        await self._client.call(
            "UpdateContainerResources",
            container_id=container_id,
            linux=resources_message(resources),
        )

    async def update_pod(self, pod_uid: str, resources: Resources) -> None:
        raise RuntimeFailure("a pod's own resources cannot be changed: CRI has no word for it")

    async def stop_container(self, container_id: str, grace_seconds: float) -> None:
        with contextlib.suppress(ContainerNotFound):
            if (await self.container_status(container_id)).state is ContainerState.RUNNING:
                timeout = seconds_up(grace_seconds)
                await self._client.call("StopContainer", container_id=container_id, timeout=timeout)

    async def remove_container(self, container_id: str) -> None:
        with contextlib.suppress(ContainerNotFound):
            await self._client.call("RemoveContainer", container_id=container_id)
        self._statuses.pop(container_id, None)
        external.forget_id(self._root, container_id)

    async def list_containers(self, pod_uid: str | None = None) -> list[ContainerStatus]:
        messages = await self._container_messages(pod_uid)
        found = []
        for message in sorted(messages, key=lambda each: each.created_at):
            with contextlib.suppress(ContainerNotFound):  # removed meanwhile
                found.append(await self._status(message))
        if pod_uid is None:
            there = {message.id for message in messages}
            self._statuses = {key: s for key, s in self._statuses.items() if key in there}
        return found

    async def _status(self, message: Any) -> ContainerStatus:
        """Return the complete status, which takes an extra call. Cached until the state changes."""
        known = self._statuses.get(message.id)
        if known is None or _number(known.state) != message.state:
            answer = await self._client.call("ContainerStatus", container_id=message.id)
            known = container_status(answer.status, message.pod_sandbox_id)
            self._statuses[message.id] = known
        return known

    async def container_status(self, container_id: str) -> ContainerStatus:
        only = MESSAGES["ContainerFilter"](id=container_id, label_selector=self._labels(None))
        answer = await self._client.call("ListContainers", filter=only)
        if len(answer.containers) != 1:
            raise ContainerNotFound(f"no container {container_id}")
        return await self._status(answer.containers[0])

    # ------------------------------------------------------------ exec, attach and port-forward

    async def exec_sync(self, container_id: str, command: tuple[str, ...]) -> ExecResult:
        await self._running(container_id)
        answer = await self._client.call("ExecSync", container_id=container_id, cmd=command)
        output = answer.stdout[:EXEC_OUTPUT_MAX], answer.stderr[:EXEC_OUTPUT_MAX]
        return ExecResult(answer.exit_code, *output)

    async def _running(self, container_id: str) -> ContainerStatus:
        status = await self.container_status(container_id)
        if status.state is not ContainerState.RUNNING:
            raise ContainerNotFound(f"container {status.name} is not running")
        return status

    async def exec(
        self,
        container_id: str,
        command: tuple[str, ...],
        client: Streams,
        *,
        stdin: bool,
        tty: bool,
    ) -> int:
        await self._running(container_id)
        info = await self._info("ContainerStatus", container_id=container_id)
        wants = {"stdin": stdin, "tty": tty, "stdout": True, "stderr": not tty}

        async def open_url() -> str:
            answer = await self._client.call(
                "Exec", container_id=container_id, cmd=command, **wants
            )
            return str(answer.url)

        server = await self._client.peer()
        first = int(info.get("pid") or 0)
        return await self._executions.run(first, open_url, server, client, wants)

    async def attach(self, container_id: str, client: Streams, *, stdin: bool) -> None:
        await self._running(container_id)
        info = await self._info("ContainerStatus", container_id=container_id)
        tty = bool((info.get("config") or {}).get("tty"))
        wants = {"stdin": stdin, "tty": tty, "stdout": True, "stderr": not tty}
        answer = await self._client.call("Attach", container_id=container_id, **wants)
        await run_stream(str(answer.url), await self._client.peer(), client, wants)

    async def port_forward(self, sandbox_id: str, port: int, host: str = "") -> trio.abc.Stream:
        for message in await self._sandbox_messages():
            if message.id == sandbox_id and self._sandbox(message).ready:
                netns = read_json(self._record(sandbox_id))["netns"]
                return await connect_in_namespace(netns or await self._host_netns(), port, host)
        raise ContainerNotFound(f"sandbox {sandbox_id} is not ready")

    async def _host_netns(self) -> str:
        """Return the path of the namespace in which pods with hostNetwork run."""
        if self._own is not None and self._own.netns:
            return self._own.netns
        return f"/proc/{await self._client.peer()}/ns/net"

    async def probe(self, container_id: str, kind: str) -> bool | None:
        return None

    # ------------------------------------------------------------ usage

    async def _stats(self) -> Iterable[Any]:
        only = MESSAGES["ContainerStatsFilter"](label_selector=self._labels(None))
        found: Iterable[Any] = (await self._client.call("ListContainerStats", filter=only)).stats
        return found

    async def usage(self) -> Mapping[str, Usage]:
        return {each.attributes.id: usage_of(each) for each in await self._stats() if each.cpu}

    async def disk_usage(self) -> Mapping[str, DiskUsage]:
        return {
            each.attributes.id: DiskUsage(
                each.writable_layer.used_bytes.value, each.writable_layer.inodes_used.value
            )
            for each in await self._stats()
        }

    def unsupported(self, config: ContainerConfig) -> tuple[str, ...]:
        notes = []
        if config.resources.pids_max and self._own is None:
            notes.append("the number of processes is not limited: CRI has no word for it")
        if config.hooks:
            notes.append("hooks of devices are not run: CRI has no word for them")
        return tuple(notes)

    # ------------------------------------------------------------ images

    async def image_status(self, image: str) -> Image | None:
        return await self._images.status(image)

    async def pull_image(self, image: str, credentials: Sequence[Credential] = ()) -> Image:
        return await self._images.pull(image, credentials)

    async def unpack_image(self, image: str, directory: Path) -> None:
        now = self._host.now()
        await self._images.unpack(image, lambda: self._volumes.unpack(image, directory, now))

    async def list_images(self) -> list[Image]:
        return await self._images.list()

    async def collect_images(self, policy: Policy) -> Plan:
        in_use = [message.image_ref for message in await self._container_messages()]
        return await self._images.collect(policy, in_use, self._host.now())


def _number(state: ContainerState) -> int:
    """Return the state's number in CRI."""
    return list(ContainerState).index(state)
