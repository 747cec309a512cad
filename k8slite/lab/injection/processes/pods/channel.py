"""The sockets of the injector and of the proxies' relays, and the kubelet's use of them."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.cloud.disks import home_of
from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Json, Request
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.runtime.local.records import alive, read_json

SELECTED_CHARS: Final = 64
RETRY_SECONDS: Final = 0.2


class RunPodInjector(Request[None]):
    """The job that injects the faults of pods. Unlike other jobs, it runs until it is killed."""

    op = "pod-faults"


@attrs.frozen
class Admit(Request[None]):
    """A kubelet's request to start a container. `pod` has only the fields that selectors use."""

    op = "admit"
    pod: Json
    ips: tuple[str, ...]


def injector_socket(layout: Layout) -> Path:
    return layout.socket.with_name("pod-faults.sock")


def state_file(layout: Layout) -> Path:
    """Return the file in which the injector saves its faults to survive a restart."""
    return layout.socket.with_name("pod-faults.json")


def stopped_processes(layout: Layout) -> dict[int, int]:
    """The start times of the processes that faults of pods keep stopped, by pid."""
    stored = read_json(state_file(layout)) or {"stopped": []}
    return {pid: start for pid, start in stored["stopped"] if alive(pid, start)}


def relay_socket(layout: Layout, node: str) -> Path:
    return layout.socket.with_name(f"relay-{node}.sock")


async def wait_for_faults(layout: Layout, pod: Obj, ips: Sequence[str]) -> None:
    """Wait until the faults that select a pod apply to it, and until none keeps it from starting.

    The API gets a pod's address only after its start, which is too late for its first packets.
    """
    path = injector_socket(layout)
    if not path.exists():
        return None
    metadata = {key: pod["metadata"].get(key) for key in ("uid", "namespace", "name", "labels")}
    spec = {key: pod["spec"].get(key) for key in ("nodeName", "hostNetwork")}
    # Annotations can be too large for a request, and no selector has a longer value.
    annotations = pod["metadata"].get("annotations") or {}
    metadata["annotations"] = {key: text[:SELECTED_CHARS] for key, text in annotations.items()}
    request = Admit({"metadata": metadata, "spec": spec}, tuple(ips))
    with contextlib.suppress(control.Refused):
        while True:
            with contextlib.suppress(control.NotRunning):
                return await control.request(path, request)
            if not home_of(layout.volumes).exists():  # or else the pod might start without its data
                return None
            await trio.sleep(RETRY_SECONDS)
