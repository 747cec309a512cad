"""The injector's requests to a kubelet, and the kubelet's side of them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import attrs

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.state.layout import Layout
from k8slite.kubelet.runtime.interface import ContainerState, RuntimeFailure
from raftkv.base.nursery import open_background

if TYPE_CHECKING:
    from k8slite.kubelet.kubelet import Kubelet


class Ping(Request[None]):
    """Finds out whether a kubelet answers."""

    op = "ping"


@attrs.frozen
class Exit:
    """A container that has ended. `finished_at` is in seconds since 1970."""

    id: str
    name: str
    code: int
    finished_at: float


@attrs.frozen
class Exits:
    containers: tuple[Exit, ...]


@attrs.frozen
class RestartPod(Request[Exits]):
    """Shuts the containers of a pod down gracefully. The answer comes when they have ended."""

    op = "restart"
    uid: str


@attrs.frozen
class ForgetBackOff(Request[None]):
    """Lets the containers of a pod start at once, however often they have ended."""

    op = "forget-back-off"
    uid: str


def back_off_lock(layout: Layout) -> Path:
    """The lock that a run holds while its faults are to skip the crash back-off."""
    return layout.socket.with_name("no-back-off.lock")


def kubelet_socket(layout: Layout, node: str) -> Path:
    return layout.socket.with_name(f"kubelet-{node}.sock")


@asynccontextmanager
async def answer_injector(kubelet: Kubelet, layout: Layout) -> AsyncIterator[None]:
    """Answer these requests during the block."""

    async def ping(_: Ping) -> None:
        pass

    async def forget(request: ForgetBackOff) -> None:
        kubelet.forget_back_off(request.uid)

    async def restart(request: RestartPod) -> Exits:
        try:
            found = await kubelet.restart_pod(request.uid)
        except RuntimeFailure as failure:
            raise control.Refused(str(failure)) from failure
        ended = (each for each in found if each.state is ContainerState.EXITED)
        return Exits(tuple(Exit(s.id, s.name, s.exit_code, s.finished_at) for s in ended))

    handler = control.route({Ping: ping, RestartPod: restart, ForgetBackOff: forget})
    path = kubelet_socket(layout, kubelet.node_name)
    async with control.listen(path) as listener, open_background() as nursery:
        nursery.start_soon(control.serve, listener, handler)
        yield
