"""Static pods: manifests in a directory of the node, run even without an API server.

Each has a mirror pod in the API, with its own uid. The kubelet recreates it if it is deleted.
Changes of the mirror pod have no effect on the containers.

Owns the pods read from the directory, and the known state of their mirror pods.
"""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Callable
from pathlib import Path

import attrs
import trio

from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj, format_time, make_key
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError, ignoring
from k8slite.client.api import Api
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.kubelet.config import KubeletConfig
from k8slite.kubelet.pods import MIRROR, SOURCE, is_mirror
from raftkv.base.host import Host
from raftkv.base.text_files import decode_yaml

log = logging.getLogger(__name__)

HASH = "kubernetes.io/config.hash"
SEEN = "kubernetes.io/config.seen"
SUFFIXES = (".yaml", ".yml", ".json")
FILE_BYTES_MAX = 10 * 1024 * 1024


def read_pod(body: bytes, path: str, node_name: str, now: float) -> Obj:
    """Return the pod of a manifest (pure). Raises ApiError or ValueError if it is invalid.

    The uid is a hash of file and node, so that a restarted kubelet recognizes the pod's containers.
    """
    # Imported here as most kubelets have no static pods.
    from k8slite.api.defaults import apply_defaults
    from k8slite.api.encoding.codec import decode
    from k8slite.api.validation import validate_create

    pod = decode(decode_yaml(body).encode(), "application/yaml", PODS).obj
    apply_defaults(PODS, pod)
    meta = pod["metadata"]
    meta.setdefault("name", "")
    meta.setdefault("namespace", "default")
    uid = hashlib.md5(body + path.encode() + node_name.encode(), usedforsecurity=False).hexdigest()
    as_static(pod, uid, node_name, now)
    problems = validate_create(PODS, pod)
    if problems:
        raise ValueError("; ".join(f"{each.field}: {each.body()}" for each in problems))
    pod.pop("status", None)
    return {"apiVersion": "v1", "kind": "Pod", **pod}


def as_static(pod: Obj, uid: str, node_name: str, now: float) -> None:
    """Turn the pod of a manifest into a static pod of the node. `now` is when it was first seen."""
    meta, spec = pod["metadata"], pod["spec"]
    meta["name"] = f"{meta['name']}-{node_name}"
    meta["uid"] = uid
    notes = {HASH: uid, SEEN: format_time(now), SOURCE: "file"}
    meta["annotations"] = {**(meta.get("annotations") or {}), **notes}
    spec["nodeName"] = node_name
    spec["enableServiceLinks"] = False
    everything = {"operator": "Exists", "effect": "NoExecute"}
    spec["tolerations"] = [*(spec.get("tolerations") or ()), everything]


def mirror_of(pod: Obj, node: Obj) -> Obj:
    """Return the mirror pod of a static pod (pure)."""
    pod = {k: v for k, v in pod.items() if k != "status"}
    meta = {k: v for k, v in pod["metadata"].items() if k != "uid"}
    meta["annotations"] = {**meta["annotations"], MIRROR: pod["metadata"]["uid"]}
    own = {"apiVersion": "v1", "kind": "Node", "controller": True}
    meta["ownerReferences"] = [
        {**own, "name": node["metadata"]["name"], "uid": node["metadata"]["uid"]}
    ]
    return {**pod, "metadata": meta}


@attrs.define
class StaticPods:
    """Runs static pods from manifest files, and maintains their mirror pods.

    `start` and `remove` are called with pods and uids. `mirrored` is called with a pod's mirror
    pod, or None if it was deleted.
    """

    config: KubeletConfig
    host: Host
    api: Api
    node: Callable[[], Obj]
    start: Callable[[Obj], None]
    remove: Callable[[str], None]
    mirrored: Callable[[str, Obj | None], None]
    _files: dict[str, tuple[bytes, Obj | None]] = attrs.field(factory=dict)
    _shown: dict[str, Obj] = attrs.field(factory=dict)
    """Pods run outside the kubelet, by uid."""
    _mirrors: dict[str, Obj] = attrs.field(factory=dict)
    """Mirror pods in the API, by namespace/name."""
    _dirty: trio.Event = attrs.field(factory=trio.Event)

    def pods(self) -> list[Obj]:
        own = [pod for _, pod in self._files.values() if pod is not None]
        return [*own, *self._shown.values()]

    def show(self, pod: Obj) -> None:
        """Create and maintain a mirror pod for a pod that the kubelet does not run."""
        self._shown[pod["metadata"]["uid"]] = pod
        self._dirty.set()

    def hide(self, uid: str) -> None:
        """Stop maintaining a mirror pod that `show` created."""
        del self._shown[uid]
        self._dirty.set()

    def on_pod(self, old: Obj | None, new: Obj | None) -> None:
        """Track the node's mirror pods from informer events."""
        pod = new or old
        assert pod is not None, "an event has a pod"
        if not is_mirror(pod):
            return
        if new is None:
            self._mirrors.pop(make_key(pod["metadata"]["namespace"], pod["metadata"]["name"]), None)
        else:
            self._mirrors[make_key(pod["metadata"]["namespace"], pod["metadata"]["name"])] = new
        self._dirty.set()

    def scan(self) -> None:
        """Read the directory once: start new pods, stop removed ones."""
        if not self.config.static_pod_path:
            return
        found = _read_files(Path(self.config.static_pod_path))
        for name in [name for name in self._files if name not in found]:
            self._end(self._files.pop(name)[1])
        for name, body in found.items():
            known = self._files.get(name)
            if known is not None and known[0] == body:
                continue
            try:
                pod = read_pod(body, name, self.config.node_name, self.host.now())
            except (ApiError, ValueError, KeyError) as error:
                log.error("static pod file=%s cannot be used: %s", name, error)
                pod = None
            if known is not None:
                self._end(known[1])
            self._files[name] = body, pod
            if pod is not None:
                self.start(pod)
        self._dirty.set()

    def _end(self, pod: Obj | None) -> None:
        if pod is not None:
            self.remove(pod["metadata"]["uid"])

    async def watch_files(self) -> None:
        """Read the directory periodically. Runs until cancelled."""
        timings = self.config.timings
        while True:
            await trio.sleep(timings.pause(timings.static_pods, self.host.now()))
            self.scan()

    async def keep_mirrors(self) -> None:
        """Create missing mirror pods and delete stale ones. Runs until cancelled."""
        while True:
            await self._dirty.wait()
            self._dirty = trio.Event()
            try:
                await self._sync_mirrors()
            except REQUEST_ERRORS as error:
                log.warning("mirrors of static pods not written: %s", error)
                self._dirty.set()
                await trio.sleep(self.config.timings.retry)

    async def _sync_mirrors(self) -> None:
        wanted = {
            make_key(pod["metadata"]["namespace"], pod["metadata"]["name"]): pod
            for pod in self.pods()
        }
        for key, mirror in list(self._mirrors.items()):
            pod = wanted.get(key)
            is_ours = pod is not None and _hash(mirror) == pod["metadata"]["uid"]
            if not is_ours or mirror["metadata"].get("deletionTimestamp"):
                await self._delete(mirror)
        for key, pod in wanted.items():
            found = self._mirrors.get(key)
            if found is None:
                found = await self._create(pod)
            if found is not None and _hash(found) == pod["metadata"]["uid"]:
                self.mirrored(pod["metadata"]["uid"], found)

    async def _create(self, pod: Obj) -> Obj | None:
        meta = pod["metadata"]
        try:
            made = await self.api.create(PODS, mirror_of(pod, self.node()))
        except ApiError as error:
            if error.code != CONFLICT:
                raise
            log.warning("there is another pod=%s/%s", meta["namespace"], meta["name"])
            return None
        self._mirrors.setdefault(make_key(meta["namespace"], meta["name"]), made)
        return made

    async def _delete(self, mirror: Obj) -> None:
        meta = mirror["metadata"]
        with ignoring(NOT_FOUND, CONFLICT):
            await self.api.delete(
                PODS, meta["name"], meta["namespace"], grace_period_seconds=0, uid=meta["uid"]
            )
        self._mirrors.pop(make_key(meta["namespace"], meta["name"]), None)


def _hash(mirror: Obj) -> str:
    return str((mirror["metadata"].get("annotations") or {}).get(MIRROR, ""))


def _read_files(directory: Path) -> dict[str, bytes]:
    """Return the manifests by file name; empty if the directory does not exist.

    The files are few and small, so no thread is needed.
    """
    found = {}
    try:
        paths = sorted(directory.iterdir())
    except (FileNotFoundError, NotADirectoryError):
        return {}
    for path in paths:
        if path.suffix in SUFFIXES and not path.name.startswith(".") and path.is_file():
            try:
                with path.open("rb") as file:
                    found[path.name] = file.read(FILE_BYTES_MAX)
            except OSError as error:
                log.error("static pod file=%s cannot be read: %s", path, error)
    return found
