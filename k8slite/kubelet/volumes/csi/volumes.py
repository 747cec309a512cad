"""CSI volumes: staged on the node and published to pods.

Beside each mount, `vol_data.json` records what was mounted, so that a restarted kubelet can unmount
it. A volume that several pods of the node use is staged once, and unstaged after the last of them.

Owns the directories `kubernetes.io~csi` of pods, and `plugins/kubernetes.io/csi`. Block devices are
published below the latter too, as drivers may have access to no other directory.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from base64 import b64decode
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, PERSISTENT_VOLUME_CLAIMS, SECRETS
from k8slite.api.meta import Obj
from k8slite.api.status import NOT_FOUND, ignoring
from k8slite.api.values.quantity import value
from k8slite.client.api import Api
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.plugins.registry import Plugin, PluginRegistry, ask
from k8slite.kubelet.runtime.interface import ConfigFailure
from k8slite.kubelet.runtime.local.records import read_json, write_json
from k8slite.kubelet.volumes.csi_source import STAND_IN, Source, attachment_name, pod_context
from k8slite.kubelet.volumes.objects import create_token
from k8slite.kubelet.volumes.volume_files import give_to_group, set_up_volume
from k8slite.kubelet.volumes.volumes import Files, TokenRequest
from raftkv.base.linux.mounts import is_mount_point

CSI_PLUGIN: Final = "CSIPlugin"
ATTACHMENTS: Final = KIND["volumeattachments.storage.k8s.io"]
DRIVERS: Final = KIND["csidrivers.storage.k8s.io"]
RECORD: Final = "vol_data.json"
TOKENS: Final = "csi.storage.k8s.io/serviceAccount.tokens"
FOLDER: Final = "kubernetes.io~csi"
STAGES, EXPANDS = 1, 3
"""Node capabilities of drivers: STAGE_UNSTAGE_VOLUME (mounted once for all pods of a node) and
EXPAND_VOLUME (the node must act when a volume grows).
"""
ANSWER_SECONDS: Final = 120.0
ATTACH_SECONDS: Final = 15.0
POLL_SECONDS: Final = 0.3


def _records(paths: Paths, pod_uid: str = "*") -> list[Path]:
    return sorted(paths.pods.glob(f"{pod_uid}/volumes/{FOLDER}/*/{RECORD}"))


def mounted_claims(paths: Paths) -> dict[tuple[str, str], Path]:
    """Return where the volumes of claims are mounted, by namespace and name, for usage
    statistics.
    """
    found = {}
    for record in _records(paths):
        data = read_json(record)
        if data and data.get("persistent") and data["published"] and "target" not in data:
            namespace, name = data["claim"]
            found[namespace, name] = record.parent / "mount"
    return found


@attrs.frozen
class CsiVolumes:
    api: Api
    registry: PluginRegistry
    paths: Paths
    node: str

    def in_use(self) -> list[str]:
        """Return the volumes that must stay attached, as listed in the node status."""
        records = (read_json(each) or {} for each in self._records())
        found = {(each["driver"], each["handle"]) for each in records if each.get("persistent")}
        return [f"kubernetes.io/csi/{driver}^{handle}" for driver, handle in sorted(found)]

    async def mount(self, pod: Obj, source: Source, group: int | None) -> Path:
        """Mount the volume for the pod, or publish its device, and return the path.

        Idempotent. Raises ConfigFailure, ApiError, ClientError or OSError.
        """
        uid: str = pod["metadata"]["uid"]
        directory = self.paths.volumes(uid) / FOLDER / source.name
        target = directory / "mount"
        if source.block:
            target = self._devices / "publish" / source.name / uid
        driver = await self._find(DRIVERS, source.driver)
        if driver and STAND_IN in meta.annotations(driver) and not source.persistent:
            volumes = self.paths.volumes(uid)
            return await trio.to_thread.run_sync(set_up_volume, volumes, source.name, Files({}))
        wishes: Obj = (driver or {}).get("spec") or {}
        record = await trio.to_thread.run_sync(read_json, directory / RECORD)
        done = record and record["published"] and not wishes.get("requiresRepublish")
        if done and await trio.to_thread.run_sync(_is_there, target):
            await self._grow(pod, source, target, record["staging"])
            return target
        plugin = self._plugin(source.driver)
        told = await self._attached(source, wishes)
        data = {"driver": source.driver, "handle": source.handle, "staging": "", "published": False}
        data["persistent"] = source.persistent
        data["claim"] = [pod["metadata"]["namespace"], source.claim]
        if source.block:
            data["target"] = str(target)
            await trio.to_thread.run_sync(lambda: target.parent.mkdir(parents=True, exist_ok=True))
        capability = _capability(source)
        staging = ""
        if source.persistent and await self._can(plugin, STAGES):
            place = self._staging(source)
            staging = data["staging"] = str(place)
            await trio.to_thread.run_sync(lambda: place.mkdir(parents=True, exist_ok=True))
        await trio.to_thread.run_sync(_write, directory / RECORD, data)
        if staging:
            await self.ask(
                plugin,
                "NodeStageVolume",
                volume_id=source.handle,
                publish_context=told,
                staging_target_path=self._said(plugin, staging),
                volume_capability=capability,
                secrets=await self._secrets(source, "stage"),
                volume_context=source.context,
            )
        context = dict(source.context)
        secrets = await self._secrets(source, "publish")
        if wishes.get("podInfoOnMount"):
            context |= pod_context(pod, source)
        if wishes.get("tokenRequests"):
            there = secrets if wishes.get("serviceAccountTokenInSecrets") else context
            there[TOKENS] = await self._tokens(pod, wishes["tokenRequests"])
        await self.ask(
            plugin,
            "NodePublishVolume",
            volume_id=source.handle,
            publish_context=told,
            staging_target_path=self._said(plugin, staging),
            target_path=self._said(plugin, str(target)),
            volume_capability=capability,
            readonly=source.read_only,
            secrets=secrets,
            volume_context=context,
        )
        if group is not None and _gives_to_group(source, wishes):
            await trio.to_thread.run_sync(give_to_group, target, pod)
        await trio.to_thread.run_sync(_write, directory / RECORD, {**data, "published": True})
        await self._grow(pod, source, target, staging)
        return target

    async def _grow(self, pod: Obj, source: Source, target: Path, staging: str) -> None:
        """Finish a volume expansion on this node.

        Expands the file system if the driver requires it, then updates the claim's status.
        """
        if not source.grows_to:
            return
        plugin = self._plugin(source.driver)
        if await self._can(plugin, EXPANDS):
            await self.ask(
                plugin,
                "NodeExpandVolume",
                volume_id=source.handle,
                volume_path=self._said(plugin, str(target)),
                capacity_range={"required_bytes": value(source.grows_to)},
                staging_target_path=self._said(plugin, staging),
                volume_capability=_capability(source),
                secrets=await self._secrets(source, "expand"),
            )
        status = {"capacity": {"storage": source.grows_to}, "conditions": None}
        patch = {"status": {**status, "allocatedResourceStatuses": None}}
        namespace = pod["metadata"]["namespace"]
        await self.api.patch(
            PERSISTENT_VOLUME_CLAIMS, source.claim, namespace, patch, subresource="status"
        )

    async def unmount(self, pod_uid: str) -> None:
        """Unmount all volumes of a pod. Idempotent. Raises ConfigFailure or OSError."""
        for record in await trio.to_thread.run_sync(self._records, pod_uid):
            data = read_json(record)
            if data is None:
                continue
            plugin = self._plugin(data["driver"])
            target = Path(data.get("target") or record.parent / "mount")
            await self.ask(
                plugin,
                "NodeUnpublishVolume",
                volume_id=data["handle"],
                target_path=self._said(plugin, str(target)),
            )
            if data["staging"] and not await trio.to_thread.run_sync(self._is_used, record, data):
                await self.ask(
                    plugin,
                    "NodeUnstageVolume",
                    volume_id=data["handle"],
                    staging_target_path=self._said(plugin, data["staging"]),
                )
                await trio.to_thread.run_sync(_remove_empty, Path(data["staging"]))
            for path in (target, target.parent) if "target" in data else (target,):
                await trio.to_thread.run_sync(_remove_empty, path)
            record.unlink()

    def _records(self, pod_uid: str = "*") -> list[Path]:
        return _records(self.paths, pod_uid)

    def _is_used(self, own: Path, data: Obj) -> bool:
        """Return whether another pod on this node uses the volume."""
        others = (read_json(each) or {} for each in self._records() if each != own)
        return any(each.get("staging") == data["staging"] for each in others)

    @property
    def _devices(self) -> Path:
        return self.paths.plugins / "kubernetes.io/csi/volumeDevices"

    def _staging(self, source: Source) -> Path:
        if source.block:
            return self._devices / "staging" / source.name
        digest = hashlib.sha256(source.handle.encode()).hexdigest()
        own = self.paths.plugins / "kubernetes.io/csi" / source.driver / digest
        return own / "globalmount"

    # ------------------------------------------------------------ API objects

    async def _find(self, kind: Any, name: str) -> Obj | None:
        with ignoring(NOT_FOUND):
            return await self.api.get(kind, name)
        return None

    async def _attached(self, source: Source, wishes: Obj) -> dict[str, str]:
        """Wait until the volume is attached to this node, and return the attacher's publish
        context.
        """
        if not source.persistent or wishes.get("attachRequired") is False:
            return {}
        name = attachment_name(source, self.node)
        with trio.move_on_after(ATTACH_SECONDS):
            while True:
                found = await self._find(ATTACHMENTS, name)
                status = (found or {}).get("status") or {}
                if status.get("attached"):
                    return dict(status.get("attachmentMetadata") or {})
                if status.get("attachError"):
                    raise ConfigFailure(status["attachError"].get("message", "it is not attached"))
                await trio.sleep(POLL_SECONDS)
        raise ConfigFailure(f"timed out waiting for external-attacher of {source.driver}")

    async def _secrets(self, source: Source, use: str) -> dict[str, str]:
        if use not in source.secrets:
            return {}
        namespace, name = source.secrets[use]
        found = await self.api.get(SECRETS, name, namespace)
        return {key: b64decode(text).decode() for key, text in (found.get("data") or {}).items()}

    async def _tokens(self, pod: Obj, wanted: Sequence[Obj]) -> str:
        """Return the tokens of the pod's service account, by audience, for drivers that act on its
        behalf.
        """
        found = {}
        for each in wanted:
            audience = each.get("audience") or ""
            request = TokenRequest(audience, each.get("expirationSeconds") or 3600)
            made = await create_token(self.api, pod, request)
            found[audience] = {key: made[key] for key in ("token", "expirationTimestamp")}
        return json.dumps(found)

    # ------------------------------------------------------------ the driver

    def _plugin(self, driver: str) -> Plugin:
        plugin = self.registry.find(CSI_PLUGIN, driver)
        if plugin is None:
            text = f"driver name {driver} not found in the list of registered CSI drivers"
            raise ConfigFailure(f"kubernetes.io/csi: {text}")
        return plugin

    def _said(self, plugin: Plugin, path: str) -> str:
        """Return the path as the driver sees it; it may run in a pod."""
        return self.paths.told(path) if plugin.is_in_pod else path

    async def _can(self, plugin: Plugin, what: int) -> bool:
        found = await self.ask(plugin, "NodeGetCapabilities")
        return any(each.rpc.type == what for each in found.capabilities)

    async def ask(self, plugin: Plugin, name: str, **fields: Any) -> Any:
        """Call a method of a CSI plugin. Raises ConfigFailure."""
        from k8slite.kubelet.volumes.csi.messages import MESSAGES, method

        request = MESSAGES.get(f"{name}Request", MESSAGES["Empty"])(**fields)
        return await ask(plugin, method(name), request, ANSWER_SECONDS)


def _capability(source: Source) -> Any:
    from k8slite.kubelet.volumes.csi.messages import MESSAGES

    access = MESSAGES["AccessMode"](mode=source.access_mode)
    if source.block:
        return MESSAGES["VolumeCapability"](block=MESSAGES["Empty"](), access_mode=access)
    mount = MESSAGES["MountVolume"](fs_type=source.file_system, mount_flags=source.options)
    return MESSAGES["VolumeCapability"](mount=mount, access_mode=access)


def _is_there(path: Path) -> bool:
    """Return whether the volume is still mounted. After a reboot only the record exists."""
    mounted = is_mount_point(path)
    return mounted or path.is_block_device()


def _write(path: Path, data: Mapping[str, Any]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    write_json(path, dict(data))


def _remove_empty(path: Path) -> None:
    """Remove an empty file or directory that the driver left behind."""
    with contextlib.suppress(OSError):
        if path.is_file() and not path.stat().st_size:
            path.unlink()
        path.rmdir()


def _gives_to_group(source: Source, wishes: Obj) -> bool:
    """Return whether the kubelet gives the files to the pod's fsGroup, by the driver's policy."""
    policy = wishes.get("fsGroupPolicy") or "ReadWriteOnceWithFSType"
    alone = source.access_mode == 1 and bool(source.file_system)
    if source.read_only or source.block:
        return False
    return policy == "File" or (policy != "None" and alone)
