"""A client for the Container Runtime Interface that raises our errors.

The runtime may be temporarily unavailable, during an update or after a crash. Calls that only read
wait until it is back; calls that change something fail, and the kubelet plans them again. Meanwhile
`problem` contains the reason, and the node is not ready.
"""

from __future__ import annotations

import logging
import struct
from collections.abc import Awaitable, Callable
from math import inf
from socket import SO_PEERCRED, SOL_SOCKET
from typing import Any, Final

import attrs
import trio

from k8slite.kubelet.runtime.cri.messages import MESSAGES, method
from k8slite.kubelet.runtime.interface import ContainerNotFound, RuntimeFailure
from raftkv.base.grpc.channel import Channel
from raftkv.base.grpc.status import GrpcError, Status

log = logging.getLogger(__name__)

CALL_SECONDS: Final = 120.0
"""The timeout of most calls, as in the kubelet."""
ENDLESS: Final = frozenset({"ExecSync", "PullImage", "StopContainer"})
STARTING: Final = "server is not initialized yet"
"""containerd's error while it starts."""
LISTS: Final = frozenset({"ImageFsInfo", "ListContainers", "ListImages", "ListPodSandbox"})
LOOKS: Final = LISTS | {"ContainerStatus", "ImageStatus", "ListContainerStats", "PodSandboxStatus"}
RETRY_SECONDS: Final = 0.5
PEER: Final = struct.Struct("3i")  # the kernel's ucred: pid, uid, gid


class Unreachable(RuntimeFailure):
    """Raised when the runtime does not accept connections."""


@attrs.define
class CriClient:
    """A gRPC client for a CRI runtime. `revive` may restart the runtime if it is unreachable."""

    socket: str
    channel: Channel
    revive: Callable[[], Awaitable[None]]
    problem: str = ""

    async def call(self, name: str, **fields: Any) -> Any:
        """Call a method, such as `Version`; `fields` are those of its request.

        Raises ContainerNotFound (also for sandboxes and images) or RuntimeFailure. Raises
        Unreachable only for methods that change something.
        """
        while True:
            try:
                answer = await self._call(name, fields)
            except ContainerNotFound:
                raise
            except RuntimeFailure as error:
                away = isinstance(error, Unreachable)
                if name not in LOOKS or not (away or name in LISTS):
                    raise
                if not self.problem:
                    log.warning("the container runtime fails: %s", error)
                self.problem = str(error)
                if away:
                    await self.revive()
                await trio.sleep(RETRY_SECONDS)
            else:
                self.problem = ""
                return answer

    async def _call(self, name: str, fields: dict[str, Any]) -> Any:
        request = MESSAGES[f"{name}Request"](**fields)
        seconds = inf if name in ENDLESS else CALL_SECONDS
        try:
            with trio.fail_after(seconds):
                return await self.channel.unary(method(name), request)
        except trio.TooSlowError:
            raise RuntimeFailure(f"the runtime has not answered {name} in {seconds:g} s") from None
        except GrpcError as error:
            if error.status is Status.NOT_FOUND:
                raise ContainerNotFound(error.message) from None
            if error.status is Status.UNAVAILABLE or error.message == STARTING:
                raise Unreachable(
                    f"no container runtime answers at {self.socket}: {error.message}"
                ) from None
            raise RuntimeFailure(error.message) from None

    async def peer(self) -> int:
        """Return the pid of the process that listens on the socket. Raises Unreachable."""
        try:
            async with await trio.open_unix_socket(self.socket) as stream:
                told = stream.socket.getsockopt(SOL_SOCKET, SO_PEERCRED, PEER.size)
        except OSError as error:
            raise Unreachable(f"no container runtime answers at {self.socket}: {error}") from None
        pid: int = PEER.unpack(told)[0]
        return pid
