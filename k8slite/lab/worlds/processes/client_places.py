"""Finds the networks of pods, and starts the clients of applications in them."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.cluster.host.capabilities import what_containers_lack
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.state.lock import holder
from k8slite.kubelet.images.store import ImageStore, StoredImage
from k8slite.kubelet.images.tree import root_of
from k8slite.kubelet.paths import Paths
from k8slite.kubelet.runtime.interface import ConfigFailure, Identity, Security
from k8slite.kubelet.runtime.local.oci.bundle import MASKED
from k8slite.kubelet.runtime.local.oci.users import identity_of, read_in_layers
from k8slite.kubelet.runtime.local.records import alive, read_json, start_time
from k8slite.lab.base.commands import run_command
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import uid_on_node
from k8slite.lab.world import PodNetwork, WorldError
from k8slite.lab.worlds.processes import client_keeper
from raftkv.base.python import module_command
from raftkv.base.text_files import read_host_file

PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@attrs.define
class ProcessLauncher:
    """Starts a client program in the networks of pods. `wanted` describes it to the keeper."""

    _layout: Layout
    _spec: ClusterSpec
    _environment: Mapping[str, str]
    _wanted: Mapping[str, Any]
    _holders: dict[str, tuple[int, int]] = attrs.Factory(dict)
    """By the uid of a pod, the id and start time of a process in its network."""

    def network_of(self, pod: PodInfo) -> PodNetwork | None:
        if not pod.ip or not pod.node:
            return None
        uid = uid_on_node(pod.obj)
        if not self._spec.bridged:
            return PodNetwork(pod.key, uid, pod.node, pod.ip)
        process = self._holders.get(uid)
        if process is None or not alive(*process):
            find = self._by_cgroup if self._spec.runtime == "cri" else self._by_sandbox
            process = find(pod)
        # The kubelet writes the pod's files for DNS just before its first container starts.
        if process is None or not (self._etc(pod.node, uid) / "resolv.conf").exists():
            return None
        self._holders[uid] = process
        return PodNetwork(pod.key, uid, pod.node, pod.ip, process[0])

    def _by_sandbox(self, pod: PodInfo) -> tuple[int, int] | None:
        for directory in self._layout.node(pod.node).glob("runtime/sandboxes/*"):
            stored, state = (read_json(directory / f"{name}.json") for name in ("config", "state"))
            is_own = stored and stored["config"]["pod_uid"] == uid_on_node(pod.obj)
            if is_own and state and (pid := self._pid_here(state["pid"], state["start"])):
                return pid, state["start"]
        return None

    def _pid_here(self, pid: int, start: int) -> int:
        """Translate a cluster process's PID into our PID namespace, or return 0 if it exited."""
        if not self._spec.user_namespace:
            return pid if alive(pid, start) else 0
        # The cluster of a non-root user has a PID namespace of its own.
        for here in (each for each in _all_pids() if start_time(each) == start):
            if str(pid) in _status(here, "NSpid") and _descends(here, holder(self._layout.lock)):
                return here
        return 0

    def _by_cgroup(self, pod: PodInfo) -> tuple[int, int] | None:
        """Find the pod's sandbox process, which is the oldest process in its cgroup."""
        statuses = pod.obj.get("status", {}).get("containerStatuses") or ()
        ids = [each.get("containerID", "").rpartition("/")[2] for each in statuses]
        words = [f"pod{uid_on_node(pod.obj)}", *(each for each in ids if len(each) == 64)]
        found = []
        for pid in _all_pids():
            groups = read_host_file(f"/proc/{pid}/cgroup")
            if any(word in groups for word in words) and (start := start_time(pid)):
                found.append((pid, start))
        return min(found, key=lambda each: each[1], default=None)

    def _etc(self, node: str, uid: str) -> Path:
        return Paths(self._layout.node(node)).etc(uid)

    async def start(self, network: PodNetwork, environment: Mapping[str, str]) -> trio.Process:
        wanted = {
            **self._wanted,
            "pid": network.holder,
            "etc": str(self._etc(network.node, network.uid)),
            "environment": {**self._wanted["environment"], **environment},
        }
        return await trio.lowlevel.open_process(
            module_command(client_keeper.__name__),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**self._environment, client_keeper.VARIABLE: json.dumps(wanted)},
            start_new_session=True,
        )


def _all_pids() -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isdecimal()]


def _status(pid: int, field: str) -> list[str]:
    return read_host_file(f"/proc/{pid}/status").partition(f"\n{field}:")[2].split("\n")[0].split()


def _descends(pid: int, ancestor: int | None) -> bool:
    while pid and pid != ancestor:
        pid = int(next(iter(_status(pid, "PPid")), 0))
    return bool(pid)


async def open_launcher(
    layout: Layout,
    environment: Mapping[str, str],
    command: Sequence[str],
    image: str,
    directory: str,
) -> ProcessLauncher:
    """Open a launcher for a client's command or image, with the user commands' `environment`."""
    spec, _ = layout.read()
    wanted: dict[str, Any]
    wanted = {"command": command, "directory": directory, "environment": {}, "layers": ()}
    if image:
        if not spec.bridged:
            words = f"an image needs containers, not the runtime {spec.runtime}: use run"
            raise WorldError(words + what_containers_lack(spec.runtime, layout.root))
        found = await _image(layout, spec, environment, image)
        config = found.config
        user, home = _user_of(found, image)
        wanted = {
            "command": command or [*filter(None, config.entrypoint), *config.command],
            "directory": os.path.join("/", config.working_dir),
            "environment": {"PATH": PATH, "HOME": home}
            | dict(entry.partition("=")[::2] for entry in config.env),
            "layers": root_of(found.layers).paths,
            "options": ",userxattr" if spec.user_namespace else ",index=off",
            "masked": MASKED,
            "user": (user.uid, user.gid, user.groups),
        }
        if not wanted["command"]:
            raise WorldError(f"the image {image} has no command: give the client a `command`")
    return ProcessLauncher(layout, spec, environment, wanted)


def _user_of(image: StoredImage, name: str) -> tuple[Identity, str]:
    """The user as whom a pod would run the image, and that user's home. Raises WorldError."""
    try:
        user = identity_of(Security(), image.config.user, image.layers)
        rows = read_in_layers(image.layers, "etc/passwd")
    except (ConfigFailure, OSError) as error:
        raise WorldError(f"the client's image {name} cannot run: {error}") from error
    homes = (row[5] for row in rows if len(row) > 5 and row[2] == str(user.uid))
    return user, next(homes, "/" if user.uid else "/root")


async def _image(
    layout: Layout, spec: ClusterSpec, environment: Mapping[str, str], name: str
) -> StoredImage:
    """The image in the cluster's store, to which it is pulled if necessary."""
    try:
        store = ImageStore(layout.images)
        found = store.resolve(name)
        problem = "it has no files"
        if found is None or not found.layers:
            pull = module_command("k8slite.cli.main", "image", "pull", "--name", spec.name, name)
            result = await run_command(tuple(pull), ".", environment)
            found = store.resolve(name)
            problem = result.output.strip().rpartition("\n")[2].removeprefix("error: ")
    except (OSError, ValueError) as error:
        found, problem = None, str(error)
    if found is None or not found.layers:
        raise WorldError(f"the client's image {name} is not in the cluster: {problem}")
    return found
