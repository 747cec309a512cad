"""The volumes of a pod: created before its sandbox, updated while it runs."""

from __future__ import annotations

import logging
import os
import stat
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from pathlib import Path

import attrs
import trio

from k8slite.api.helpers.host_paths import is_within, writable_host_paths
from k8slite.api.helpers.pod_references import used_volumes
from k8slite.api.meta import Obj, key
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.containers.pulling import ensure_image
from k8slite.kubelet.containers.renewals import Renewals
from k8slite.kubelet.containers.sandbox import resolv_conf_of
from k8slite.kubelet.context import Context
from k8slite.kubelet.inputs.allowance import Allowance
from k8slite.kubelet.inputs.dns import domain_of, hostname_of, hosts_file, kernel_hostname
from k8slite.kubelet.inputs.environment import file_references
from k8slite.kubelet.inputs.expansion import expand_path
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.pods import containers, init_containers, phase, pod_addresses
from k8slite.kubelet.problem import StartProblem
from k8slite.kubelet.runtime.interface import ConfigFailure, Device, Mount, RuntimeFailure
from k8slite.kubelet.volumes import local_device
from k8slite.kubelet.volumes.csi_source import Source
from k8slite.kubelet.volumes.objects import TokenCache, fetch, fetch_claims
from k8slite.kubelet.volumes.volume_files import give_to_group, set_up_volume, share
from k8slite.kubelet.volumes.volumes import (
    BlockDevice,
    Content,
    EmptyDirectory,
    Files,
    HostPath,
    ImageRoot,
    check_use,
    claim_name,
    content_of,
    is_made_of_files,
    is_read_only,
    nested_mount_points,
    object_references,
    propagated,
    token_requests,
)
from raftkv.base.text_files import read_host_file

log = logging.getLogger(__name__)

ROOT_CA = ("configMap", "kube-root-ca.crt")
MEMORY = "/dev/shm"
MEMORY_BYTES = 64 * 1024 * 1024
VARIABLES_BYTES_MAX = 64 * 1024
PROPAGATION = {"HostToContainer": "slave", "Bidirectional": "shared"}


class VolumeFailure(ConfigFailure):
    """Raised when a volume could not be set up. The message is the event's message."""


class PodVolumes:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._tokens = TokenCache(context.api, context.host)
        self._paths: dict[str, Path] = {}
        self._devices: dict[str, BlockDevice] = {}
        self._images: dict[str, ImageRoot] = {}
        self._read_only: frozenset[str] = frozenset()
        self._made: frozenset[str] = frozenset()
        self.renewals = Renewals()
        self.are_attached = True
        """Whether this node could use all ReadWriteOnce volumes at the last update."""
        self.made_at = 0.0
        """The wall-clock time of the last update; 0 before the first one."""

    def expire(self) -> None:
        """Mark the volumes as due for a refresh."""
        self.made_at = min(self.made_at, 1.0)

    def are_due(self) -> bool:
        """Return whether changed ConfigMaps and expiring tokens should be looked for."""
        interval = 0.8 * self._context.config.timings.resync  # at each resync
        return self._context.host.now() >= self.made_at + interval

    def are_complete(self, pod: Obj) -> bool:
        """Return whether this kubelet has created all volumes that the containers use."""
        used = {volume["name"] for volume in used_volumes(pod["spec"])}
        return bool(self.made_at) and used <= self._made

    async def renew(self, pod: Obj, pod_ip: str) -> None:
        """Update the files of a pod that runs. If that fails, the old ones stay.

        A slow update continues after this returns.
        """
        if pod["spec"].get("volumes") and self._context.on_disk:
            update = partial(self._make, pod, pod_ip)
            await self.renewals.request("all", partial(self._try_update, pod, pod_ip, update))

    async def renew_objects(self, pod: Obj, pod_ip: str) -> None:
        """Like `renew`, but only for the volumes with the user's Secrets and ConfigMaps.

        So it costs most pods no request, and never waits for a pod's disk.
        """
        volumes = [
            volume
            for volume in used_volumes(pod["spec"])
            if volume["name"] in self._made and set(object_references(volume)) - {ROOT_CA}
        ]
        if volumes and self._context.on_disk:
            update = partial(self._update, pod, pod_ip, volumes)
            await self.renewals.request("objects", partial(self._try_update, pod, pod_ip, update))

    async def _update(self, pod: Obj, pod_ip: str, volumes: list[Obj]) -> None:
        narrowed = {**pod, "spec": {**pod["spec"], "volumes": volumes}}
        await self._set_up_volumes(pod, await self._contents(narrowed, pod_ip))

    async def _try_update(
        self, pod: Obj, pod_ip: str, update: Callable[[], Awaitable[None]]
    ) -> None:
        try:
            await update()
        except (VolumeFailure, *REQUEST_ERRORS) as error:
            log.warning("volumes not updated pod=%s: %s", key(pod), error)
            if isinstance(error, VolumeFailure):
                self._context.event(pod, "Warning", "FailedMount", str(error))
                await self._update_each(pod, pod_ip)

    async def _update_each(self, pod: Obj, pod_ip: str) -> None:
        """Update the volumes one by one, so that a deleted ConfigMap lets no token expire."""
        for volume in filter(is_made_of_files, used_volumes(pod["spec"])):
            try:
                await self._update(pod, pod_ip, [volume])
            except (VolumeFailure, *REQUEST_ERRORS) as error:
                log.warning("volume=%s not updated pod=%s: %s", volume["name"], key(pod), error)
        self.made_at = self._context.host.now()

    async def make(self, pod: Obj, pod_ip: str) -> None:
        """Create or update all used volumes except images (see `unpack_images`).

        Raises VolumeFailure, ApiError or ClientError.
        """
        async with self.renewals.turn:
            await self._make(pod, pod_ip)

    async def _make(self, pod: Obj, pod_ip: str) -> None:
        # A volume may move until it is reported, so its node must be read after the report.
        reported = self._context.attached.reported()
        contents = await self._contents(pod, pod_ip)
        exclusive = [c for c in contents.values() if isinstance(c, HostPath) and c.unique_name]
        await self._hold(pod, {volume.unique_name for volume in exclusive})
        self.are_attached = all(
            volume.attached_to == self._context.config.node_name and volume.unique_name in reported
            for volume in exclusive
        )
        volumes = {volume["name"]: volume for volume in pod["spec"].get("volumes") or ()}
        self._read_only = frozenset(
            n
            for n, c in contents.items()
            if is_read_only(volumes[n], c)
            or (isinstance(c, HostPath) and self._is_read_only(c.path))
        )
        self._images = {n: c for n, c in contents.items() if isinstance(c, ImageRoot)}
        if self._context.on_disk:
            await self._set_up_volumes(pod, contents)
            if not self.made_at:
                self._warn_of_system_directories(pod)
        self._made = frozenset(contents)
        self.made_at = self._context.host.now()

    async def _hold(self, pod: Obj, volumes: set[str]) -> None:
        try:
            await self._context.attached.hold(pod["metadata"]["uid"], volumes)
        except OSError as error:
            raise VolumeFailure(f"cannot record the volumes in use: {error}") from None

    async def _set_up_volumes(self, pod: Obj, contents: Mapping[str, Content]) -> None:
        for name, content in contents.items():
            try:
                if isinstance(content, HostPath | BlockDevice):
                    await self._set_up_on_host(pod, name, content)
                elif not isinstance(content, ImageRoot):
                    await self._set_up(pod, name, content)
            except (OSError, ConfigFailure) as error:
                raise _failure(name, error) from None

    async def _set_up_on_host(self, pod: Obj, name: str, content: HostPath | BlockDevice) -> None:
        """Set up a volume at a path of the node. Errors and events name it as the user did."""
        host = self._context.config.host
        advice = ""
        found = content.path
        try:
            found = host.resolve(content.path)
            advice = host.advice_for(content.path)
            if isinstance(content, BlockDevice):
                os.stat(found)
            path = await self._mount_if_device(pod, name, attrs.evolve(content, path=found))
            await self._set_up(pod, name, attrs.evolve(content, path=path))
        except (OSError, ConfigFailure) as error:
            words = str(error).replace(found, content.path)
            if isinstance(error, OSError) and error.filename:
                words = f"{content.path}: {error.strerror}"
            raise ConfigFailure(f"{words}. {advice}" if advice else words) from None
        if advice:
            words = f'Volume "{name}": {content.path} was missing, and starts empty. {advice}'
            self._context.event(pod, "Warning", "HostPathNotShared", words)

    async def _mount_if_device(self, pod: Obj, name: str, content: HostPath | BlockDevice) -> str:
        """Return the volume's path, which for a file system on a device is its mount point."""
        if isinstance(content, BlockDevice) or content.device_mount is None:
            return content.path
        if not await trio.Path(content.path).is_block_device():
            return content.path
        check_use(pod, name, content)
        target = self._context.paths.volumes(pod["metadata"]["uid"]) / local_device.FOLDER / name
        shared = [(outer, read_only) for _, outer, read_only in self._context.config.host_paths]
        mount = partial(local_device.mount_device, read_only=name in self._read_only)
        await trio.to_thread.run_sync(mount, content.path, target, content.device_mount, shared)
        return str(target)

    async def _set_up(
        self, pod: Obj, name: str, content: Files | EmptyDirectory | HostPath | BlockDevice | Source
    ) -> None:
        directory = self._context.paths.volumes(pod["metadata"]["uid"])
        group = (pod["spec"].get("securityContext") or {}).get("fsGroup")
        check_use(pod, name, content)
        if isinstance(content, Source):
            found = await self._context.storage.mount(pod, content, group)
            if content.block:
                self._devices[name] = BlockDevice(str(found), name in self._read_only)
            else:
                self._paths[name] = found
            return
        if isinstance(content, BlockDevice):
            self._devices[name] = content
            return
        first = name not in self._paths
        set_up = partial(set_up_volume, directory, name, content, group=group)
        path = self._paths[name] = await trio.to_thread.run_sync(set_up)
        if isinstance(content, EmptyDirectory) and name in propagated(pod) and os.geteuid() == 0:
            await trio.to_thread.run_sync(share, path)
        if isinstance(content, HostPath) and first and self._is_alone(pod, content.claim):
            await trio.to_thread.run_sync(give_to_group, path, pod)
        for place in nested_mount_points(pod, name) if isinstance(content, Files) else ():
            if not (path / place).exists():
                (path / place).mkdir(parents=True)

    def _mount_modes(self, path: str) -> list[bool]:
        """Return whether each mount that contains a path is read-only, the innermost first."""
        mounts = self._context.config.host_paths
        return [read_only for inner, _, read_only in mounts if is_within(path, inner)]

    def locate(self, mount: Mount) -> Mount:
        """Find the source of a device's mount, which a driver on the node or the machine named."""
        on_node = self._context.config.host.resolve(mount.host_path)
        return attrs.evolve(mount, host_path=on_node) if os.path.exists(on_node) else mount

    def _is_read_only(self, path: str) -> bool:
        return any(self._mount_modes(path)[:1])

    def _warn_of_system_directories(self, pod: Obj) -> None:
        for name, path in writable_host_paths(pod["spec"]):
            warning = "" if self._mount_modes(path) else self._context.config.host.warning_for(path)
            if warning:
                self._context.event(pod, "Warning", "SharedHostPath", f'Volume "{name}": {warning}')

    def _is_alone(self, pod: Obj, claim: str) -> bool:
        """Return whether no other running pod on this node uses the claim.

        Such a pod may have files that belong to another group.
        """
        return bool(claim) and not any(
            claim_name(other, volume) == claim
            for other in self._context.pods()
            if other["metadata"]["namespace"] == pod["metadata"]["namespace"]
            and other["metadata"]["uid"] != pod["metadata"]["uid"]
            and phase(other) == "Running"
            for volume in other["spec"].get("volumes") or ()
        )

    async def unpack_images(self, pod: Obj, container: Obj) -> None:
        """Create the image volumes that the container mounts. Only this container waits for them,
        as for its own image. They are not updated later.

        Raises StartProblem.
        """
        context, name = self._context, container["name"]
        for volume in dict.fromkeys(m["name"] for m in container.get("volumeMounts") or ()):
            content = self._images.get(volume)
            if content is None or volume in self._paths:
                continue
            path = context.paths.volumes(pod["metadata"]["uid"]) / "kubernetes.io~image" / volume
            if not (context.on_disk and path.exists()):
                await ensure_image(context, pod, content.reference, content.pull_policy, name)
                if context.on_disk:
                    await self._unpack(pod, name, content.reference, path)
            self._paths[volume] = path

    async def _unpack(self, pod: Obj, container: str, image: str, path: Path) -> None:
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            await self._context.runtime.unpack_image(image, path)
        except (OSError, RuntimeFailure) as error:
            self._context.event(pod, "Warning", "Failed", f"Error: {error}", container)
            raise StartProblem("CreateContainerError", str(error)) from None

    async def _contents(self, pod: Obj, pod_ip: str) -> dict[str, Content]:
        if not pod["spec"].get("volumes"):
            return {}
        volumes = used_volumes(pod["spec"])
        api = self._context.api
        namespace = pod["metadata"]["namespace"]
        wanted = [r for volume in volumes for r in object_references(volume)]
        sources = await fetch(api, namespace, wanted)
        try:
            claims = await fetch_claims(api, pod)
        except ConfigFailure as error:
            raise VolumeFailure(str(error)) from None
        requests = [r for volume in volumes for r in token_requests(volume)]
        if self._context.on_disk:
            tokens = await self._tokens.get(pod, requests)
        else:
            tokens = dict.fromkeys(requests, "")  # not read by anyone, and each costs a signature
        contents = {}
        allowance = Allowance("files of the pod's volumes")
        for volume in volumes:
            try:
                contents[volume["name"]] = content_of(
                    pod,
                    volume,
                    sources=sources,
                    tokens=tokens,
                    claims=claims,
                    node=self._context.node,
                    pod_ip=pod_ip,
                    allowance=allowance,
                )
            except ConfigFailure as error:
                raise _failure(volume["name"], error) from None
        return contents

    def variable_files(self, container: Obj) -> dict[tuple[str, str], str | None]:
        """Return the environment files (`fileKeyRef`) for the container, or None for missing files.

        Blocking file access, for a thread. Raises ConfigFailure or OSError.
        """
        found: dict[tuple[str, str], str | None] = {}
        for name, file in file_references(container):
            root = self._paths[name].resolve()
            path = (root / file).resolve()
            if not path.is_relative_to(root):
                raise ConfigFailure(f'file "{file}" leads out of volume "{name}"')
            found[name, file] = None
            if path.is_file():
                if path.stat().st_size > VARIABLES_BYTES_MAX:
                    raise ConfigFailure(f'file "{file}" is larger than {VARIABLES_BYTES_MAX} bytes')
                found[name, file] = path.read_text(errors="surrogateescape")
        return found

    def mounts(
        self, pod: Obj, container: Obj, env: dict[str, str], pod_ip: str, attempt: int
    ) -> tuple[tuple[Mount, ...], str]:
        """Return the container's mounts, and the path of its termination message.

        Blocking file access, for a thread. Raises ConfigFailure or OSError.
        """
        mounts = [self._mount(entry, env) for entry in container.get("volumeMounts") or ()]
        mounts += [_with_pods(m, self._context.paths) for m in mounts if self._is_log(m)]
        taken = {mount.container_path for mount in mounts}
        uid = pod["metadata"]["uid"]
        message = self._context.paths.termination(uid, container["name"], attempt)
        message.parent.mkdir(parents=True, exist_ok=True)
        message.touch(mode=0o666)
        message.chmod(0o666)
        path = container.get("terminationMessagePath") or "/dev/termination-log"
        if path not in taken:
            mounts.append(Mount(str(message), path))
        memory = "" if MEMORY in taken else self._shared_memory(pod)
        if memory:
            mounts.append(Mount(memory, MEMORY))
        for name, text in self._etc(pod, pod_ip).items():
            if f"/etc/{name}" not in taken:
                file = self._context.paths.etc(uid) / name
                file.parent.mkdir(parents=True, exist_ok=True)
                # A new sandbox has a new address. Kubernetes also resets `hosts` at each start.
                if not file.exists() or (name == "hosts" and file.read_bytes() != text.encode()):
                    file.write_text(text, "utf-8")
                mounts.append(Mount(str(file), f"/etc/{name}"))
        return tuple(mounts), str(message)

    def devices(self, container: Obj) -> tuple[Device, ...]:
        """Return the block devices for the container. Raises ConfigFailure."""
        found = []
        for entry in container.get("volumeDevices") or ():
            device = self._devices.get(entry["name"])
            if device is None:
                raise ConfigFailure(f'cannot find volume "{entry["name"]}" to pass into container')
            permissions = "r" if device.read_only else "rwm"
            found.append(Device(device.path, entry["devicePath"], permissions))
        return tuple(found)

    def _shared_memory(self, pod: Obj) -> str:
        """Return the host path of the pod's shared /dev/shm, or "" if the runtime provides it, or
        if there is only one container.
        """
        if self._context.runtime.features.shared_memory:
            return ""
        if pod["spec"].get("hostIPC"):
            return self._context.config.host.resolve(MEMORY)
        if len(containers(pod)) + len(init_containers(pod)) == 1:
            return ""
        directory = self._context.paths.volumes(pod["metadata"]["uid"])
        path = set_up_volume(
            directory, ".shm", EmptyDirectory(True, MEMORY_BYTES)
        )  # no volume has it
        path.chmod(0o1777)
        return str(path)

    def _mount(self, entry: Obj, env: dict[str, str]) -> Mount:
        name = entry["name"]
        if name not in self._paths:
            raise ConfigFailure(f'cannot find volume "{name}" to mount into container')
        path = self._paths[name]
        sub = entry.get("subPath") or expand_path(entry.get("subPathExpr") or "", env)
        if sub:
            path = below(path, sub, self._context.config.host.follow)
        # A link or a subPath may lead into a read-only mount, which newer runtimes would open up.
        is_closed = name in self._read_only or os.statvfs(path).f_flag & os.ST_RDONLY
        return Mount(
            str(path),
            entry["mountPath"],
            read_only=bool(entry.get("readOnly") or is_closed),
            propagation=PROPAGATION.get(entry.get("mountPropagation") or "", "private"),
            recursive_read_only=self._reads_only_below(entry),
        )

    def _reads_only_below(self, entry: Obj) -> bool:
        """Return whether a mount should be recursively read-only.

        Raises ConfigFailure if it must be and the runtime does not support that.
        """
        wanted = entry.get("recursiveReadOnly")
        can = self._context.runtime.features.read_only_below
        if wanted == "Enabled" and not can:
            raise ConfigFailure(
                f'volume "{entry["name"]}" requested recursive read-only mode, but it is not '
                "supported by the runtime"
            )
        return can and wanted in ("Enabled", "IfPossible")

    def _is_log(self, mount: Mount) -> bool:
        return mount.host_path == str(self._context.paths.node_logs)

    def _etc(self, pod: Obj, pod_ip: str) -> dict[str, str]:
        config = self._context.config
        return {
            "hosts": hosts_file(
                pod,
                ips=pod_addresses(pod, pod_ip, config.node_ips, config.pod_cidr),
                hostname=hostname_of(pod, config.node_name),
                domain=domain_of(pod, config.cluster_domain),
                machine=read_host_file(config.host.resolve("/etc/hosts")),
            ),
            "hostname": kernel_hostname(pod, config.node_name, config.cluster_domain) + "\n",
            "resolv.conf": resolv_conf_of(config, pod),
        }


def _with_pods(logs: Mount, paths: Paths) -> Mount:
    """Return the mount that puts the pod logs at `pods` inside a mount of /var/log."""
    inner = f"{logs.container_path.rstrip('/')}/pods"
    return attrs.evolve(logs, host_path=str(paths.logs), container_path=inner)


def below(path: Path, sub: str, follow: Callable[[Path], Path]) -> Path:
    """Return the path of a `subPath` in the volume.

    Missing directories are created with the volume's mode. Symbolic links, which `follow`
    resolves, must not lead out of the volume. Raises ConfigFailure or OSError.
    """
    if ".." in Path(sub).parts or Path(sub).is_absolute():
        raise ConfigFailure(f'subPath "{sub}" must not contain ".." and must be relative')
    target = follow(path / sub)
    if not target.is_relative_to(follow(path)):
        raise ConfigFailure(f'subPath "{sub}" leads out of the volume')
    missing = [each for each in (target, *target.parents) if not each.exists()]
    for each in reversed(missing):
        each.mkdir()
        each.chmod(stat.S_IMODE(path.stat().st_mode))  # mkdir applies the umask
    return target


def _failure(volume: str, error: Exception) -> VolumeFailure:
    return VolumeFailure(f'MountVolume.SetUp failed for volume "{volume}" : {error}')
