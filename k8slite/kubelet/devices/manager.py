"""The device manager: registration of device plugins, and allocation of their devices.

Owns the socket `kubelet.sock` in its directory, a task for each plugin, the ledger and its
checkpoint. When a plugin's stream ends, its devices are unavailable until it registers again. gRPC
modules are imported with the first plugin, as most nodes have none.
"""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import AsyncIterator, Callable, Container
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.api.values.quantity import value
from k8slite.kubelet.devices.cdi import DIRECTORIES, grant_of, read_specs
from k8slite.kubelet.devices.grant import Grant
from k8slite.kubelet.devices.ledger import Ledger, NoDevices
from k8slite.kubelet.devices.nvidia import RESOURCE as GPU
from k8slite.kubelet.devices.nvidia import Gpus
from k8slite.kubelet.runtime.interface import ConfigFailure, Device, Mount
from raftkv.base.nursery import open_background

log = logging.getLogger(__name__)

SOCKET = "kubelet.sock"
CHECKPOINT = "kubelet_internal_checkpoint"
ANSWER_SECONDS = 10.0
BACKLOG = 16
HEALTHY = "Healthy"


@attrs.define
class _Plugin:
    endpoint: str
    pre_start: bool
    prefers: bool
    scope: trio.CancelScope = attrs.field(factory=trio.CancelScope)


class DeviceManager:
    """Registers device plugins and allocates their devices.

    Created by `open_device_manager`. It calls `changed` whenever the devices change.
    """

    def __init__(
        self,
        directory: Path,
        handle: _Handle,
        nursery: trio.Nursery,
        cdi: tuple[Path, ...],
        gpus: Gpus | None,
    ) -> None:
        self._directory = directory
        self._cdi = cdi
        self._handle = handle
        self._nursery = nursery
        self._plugins: dict[str, _Plugin] = {}
        self.ledger = Ledger()
        """Read-only for others."""
        self.ledger.load(directory / CHECKPOINT)
        found = {} if gpus is None else gpus.find()
        self._gpus = gpus if found else None
        """Allocated without a plugin, until one registers for them."""
        if found:
            self.ledger.devices[GPU] = dict.fromkeys(found, True)
        self.changed: Callable[[], None] = lambda: None

    def counts(self) -> dict[str, tuple[int, int]]:
        """Return the total and healthy number of devices, by resource."""
        return self.ledger.counts()

    def keep_only(self, pods: Container[str]) -> None:
        """Release the devices of all other pods."""
        if self.ledger.keep_only(pods):
            self.ledger.save(self._directory / CHECKPOINT)

    def release(self, pod: str) -> None:
        """Release the devices of a completed pod."""
        if self.ledger.release(pod):
            self.ledger.save(self._directory / CHECKPOINT)

    def health(self, pod: Obj, container: Obj) -> list[Obj]:
        """Return the health of the container's devices."""
        return self.ledger.health(pod["metadata"]["uid"], container["name"])

    async def allocate(self, pod: Obj, container: Obj) -> Grant:
        """Allocate the devices that the container requests. Raises ConfigFailure."""
        grant = Grant()
        limits = (container.get("resources") or {}).get("limits") or {}
        for resource, amount in limits.items():
            count = value(str(amount)) if resource in self.ledger.devices else 0
            if count and resource == GPU and (gpus := self._gpus) is not None:
                uuids = self._take(pod, container, resource, count, [])
                specs = await trio.to_thread.run_sync(read_specs, self._cdi)
                grant += await trio.to_thread.run_sync(gpus.grant, uuids, specs)
            elif count:
                grant += await self._allocate(pod, container, resource, count)
        return grant

    def _take(
        self, pod: Obj, container: Obj, resource: str, amount: int, preferred: list[str]
    ) -> tuple[str, ...]:
        uid = pod["metadata"]["uid"]
        try:
            ids = self.ledger.take(uid, container["name"], resource, amount, preferred)
        except NoDevices as error:
            raise ConfigFailure(f"Allocate failed due to {error}, which is unexpected") from None
        self.ledger.save(self._directory / CHECKPOINT)
        return ids

    async def _allocate(self, pod: Obj, container: Obj, resource: str, amount: int) -> Grant:
        from k8slite.kubelet.devices.messages import ALLOCATE, MESSAGES, PRE_START
        from raftkv.base.grpc.channel import open_channel, unix
        from raftkv.base.grpc.status import GrpcError

        plugin = self._plugins.get(resource)
        if plugin is None:
            raise ConfigFailure(f"Allocate failed: the plugin of {resource} is not registered")
        uid = pod["metadata"]["uid"]
        preferred = list[str]()
        if plugin.prefers and not self.ledger.held(uid, container["name"], resource):
            preferred = await self._preferred(plugin, self.ledger.free(resource), amount)
        ids = self._take(pod, container, resource, amount, preferred)
        request = MESSAGES["AllocateRequest"]()
        request.container_requests.add().devicesIDs.extend(ids)
        try:
            with trio.fail_after(ANSWER_SECONDS):
                async with open_channel(unix(self._path(plugin))) as channel:
                    answers = (await channel.unary(ALLOCATE, request)).container_responses
                    if plugin.pre_start:
                        start = MESSAGES["PreStartContainerRequest"](devicesIDs=ids)
                        await channel.unary(PRE_START, start)
            [answer] = answers
        except GrpcError as error:
            raise ConfigFailure(f"Allocate failed due to rpc error: {error}") from None
        except trio.TooSlowError:
            text = f"the plugin of {resource} gave no answer within {ANSWER_SECONDS:g} s"
            raise ConfigFailure(f"Allocate failed due to {text}") from None
        except ValueError:
            text = f"{len(answers)} containers in a response for one"
            raise ConfigFailure(f"Allocate failed due to {text}") from None
        grant = Grant(
            tuple(answer.envs.items()),
            tuple(
                Mount(each.host_path, each.container_path, read_only=each.read_only)
                for each in answer.mounts
            ),
            tuple(
                Device(each.host_path, each.container_path, each.permissions or "mrw")
                for each in answer.devices
            ),
        )
        named = [each.name for each in answer.cdi_devices]
        if named:
            grant += grant_of(named, await trio.to_thread.run_sync(read_specs, self._cdi))
        return grant

    async def _preferred(self, plugin: _Plugin, free: list[str], amount: int) -> list[str]:
        """Return the free devices that the plugin prefers (GetPreferredAllocation), such as
        neighbouring ones; empty if it has no preference.
        """
        from k8slite.kubelet.devices.messages import MESSAGES, PREFER
        from raftkv.base.grpc.channel import open_channel, unix
        from raftkv.base.grpc.status import GrpcError

        if len(free) <= amount:
            return free
        request = MESSAGES["PreferredAllocationRequest"]()
        request.container_requests.add(available_deviceIDs=free, allocation_size=amount)
        try:
            with trio.fail_after(ANSWER_SECONDS):
                async with open_channel(unix(self._path(plugin))) as channel:
                    answer = await channel.unary(PREFER, request)
        except (GrpcError, trio.TooSlowError) as error:
            log.warning("no preferred devices of %s: %s", plugin.endpoint, error or "too slow")
            return []
        return [each for one in answer.container_responses for each in one.deviceIDs]

    def _path(self, plugin: _Plugin) -> str:
        return self._handle.path(plugin.endpoint)

    # ------------------------------------------------------------ registration

    async def serve(self, stream: trio.abc.Stream) -> None:
        """Handle a plugin's connection for registration."""
        from k8slite.kubelet.devices.messages import MESSAGES, REGISTER
        from raftkv.base.grpc.server import Handler, serve_connection
        from raftkv.base.grpc.status import GrpcError

        handler = Handler(MESSAGES["RegisterRequest"], self._register)
        try:
            async with stream:
                await serve_connection(stream, {REGISTER.path: handler})
        except GrpcError as error:
            log.info("a device plugin disconnected: %s", error)

    async def _register(self, request: Any) -> Any:
        from k8slite.kubelet.devices.messages import MESSAGES, VERSION
        from raftkv.base.grpc.status import GrpcError, Status

        resource = request.resource_name
        problem = ""
        if request.version != VERSION:
            problem = f"version {request.version!r} is not supported: {VERSION} is"
        elif "/" not in resource or resource.startswith("kubernetes.io/"):
            problem = f"the ResourceName {resource!r} is invalid"
        elif not request.endpoint or "/" in request.endpoint:
            problem = f"the endpoint {request.endpoint!r} is not the name of a socket"
        if problem:
            raise GrpcError(Status.INVALID_ARGUMENT, problem)
        before = self._plugins.get(resource)
        if before is not None:
            before.scope.cancel()
        plugin = _Plugin(
            request.endpoint,
            request.options.pre_start_required,
            request.options.get_preferred_allocation_available,
        )
        self._plugins[resource] = plugin
        if resource == GPU:
            self._gpus = None
        self._nursery.start_soon(self._follow, resource, plugin)
        log.info("device plugin registered resource=%s endpoint=%s", resource, request.endpoint)
        return MESSAGES["Empty"]()

    async def _follow(self, resource: str, plugin: _Plugin) -> None:
        """Watch the plugin's devices until its stream ends."""
        from k8slite.kubelet.devices.messages import LIST_AND_WATCH, MESSAGES
        from raftkv.base.grpc.channel import open_channel, unix
        from raftkv.base.grpc.status import GrpcError

        with plugin.scope:
            try:
                async with (
                    open_channel(unix(self._path(plugin))) as channel,
                    channel.stream(LIST_AND_WATCH, MESSAGES["Empty"]()) as answers,
                ):
                    async for answer in answers:
                        found = {each.ID: each.health == HEALTHY for each in answer.devices}
                        is_news = found.keys() != self.ledger.devices.get(resource, {}).keys()
                        self.ledger.devices[resource] = found
                        self.ledger.sick[resource] = {each for each in found if not found[each]}
                        if is_news:
                            self.ledger.save(self._directory / CHECKPOINT)
                        self.changed()
            except GrpcError as error:
                log.warning("device plugin lost resource=%s: %s", resource, error)
        if self._plugins.get(resource) is plugin:
            del self._plugins[resource]
            self.ledger.lost(resource)
            self.changed()


@attrs.frozen
class _Handle:
    """An open directory, as socket paths are limited to 108 bytes."""

    descriptor: int

    def path(self, name: str) -> str:
        return f"/proc/self/fd/{self.descriptor}/{name}"

    def close(self) -> None:
        os.close(self.descriptor)


def _fresh_directory(directory: Path) -> _Handle:
    """Removes the socket of an earlier kubelet."""
    directory.mkdir(parents=True, exist_ok=True)
    (directory / SOCKET).unlink(missing_ok=True)
    return _Handle(os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC))


@asynccontextmanager
async def listen_in(directory: Path) -> AsyncIterator[tuple[_Handle, trio.SocketListener]]:
    """Listen on `kubelet.sock` in a directory. Raises OSError."""
    handle = _fresh_directory(directory)
    sock = trio.socket.socket(trio.socket.AF_UNIX)
    with sock, contextlib.closing(handle):
        await sock.bind(handle.path(SOCKET))
        sock.listen(BACKLOG)
        yield handle, trio.SocketListener(sock)


@asynccontextmanager
async def open_device_manager(
    directory: Path, cdi: tuple[Path, ...] = DIRECTORIES, gpus: Gpus | None = None
) -> AsyncIterator[DeviceManager]:
    """Run a device manager with its socket in `directory`. See `KubeletConfig` for `cdi`.

    Raises OSError.
    """
    async with listen_in(directory) as (handle, listener), open_background() as nursery:
        manager = DeviceManager(directory, handle, nursery, cdi, gpus)
        nursery.start_soon(trio.serve_listeners, manager.serve, [listener])
        yield manager
