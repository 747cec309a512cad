"""Registration of DRA and CSI drivers through sockets in a directory.

A driver creates a socket in `plugins_registry`. The kubelet asks it for its name and endpoint, and
replies whether it was accepted. When the socket disappears, the driver is unregistered. If several
drivers have the same name, the newest is used, so a driver can be updated without interruption.
gRPC modules are imported with the first driver, as most nodes have none.

Owns the registered drivers.
"""

from __future__ import annotations

import logging
import os
import socket
import stat
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import attrs
import trio

from k8slite.kubelet.paths import Paths
from k8slite.kubelet.runtime.interface import ConfigFailure
from raftkv.base.alarm import until_beat

if TYPE_CHECKING:
    from raftkv.base.grpc.channel import Dial
    from raftkv.base.grpc.protocol import Method

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 1.0
ANSWER_SECONDS: Final = 10.0


@attrs.frozen
class Plugin:
    """A registered kubelet plugin.

    `endpoint` is the path of the driver's service socket. `is_in_pod` says whether it runs in a
    pod, which sees the kubelet's directory at the standard path.
    """

    kind: str
    name: str
    endpoint: str
    versions: tuple[str, ...]
    is_in_pod: bool = False


Check = Callable[[Plugin], str]
"""Returns why a plugin of this type cannot be registered; "" if it can."""


@attrs.define
class PluginRegistry:
    """Discovers and registers kubelet plugins through their sockets.

    `kinds` holds the accepted plugin types with their checks. `changed` is called with type and
    name when a plugin is added or removed.
    """

    paths: Paths
    kinds: Mapping[str, Check]
    changed: Callable[[str, str], None] = lambda kind, name: None
    resolve: Callable[[str], str] = attrs.field(default=str, kw_only=True)
    """Returns where a path of the node's host is."""
    _found: dict[tuple[str, int], Plugin | None] = attrs.field(factory=dict)
    """By socket and its inode, in order of registration; None: rejected."""

    def _locate(self, endpoint: str) -> str:
        """Return the kubelet's path of a socket, which a driver names by its path on the node."""
        own = self.paths.own(endpoint)
        if own != endpoint:
            return own
        on_node = self.resolve(endpoint)
        return on_node if os.path.exists(on_node) else endpoint

    def find(self, kind: str, name: str) -> Plugin | None:
        own = (each for each in reversed(self._found.values()) if each is not None)
        return next((each for each in own if (each.kind, each.name) == (kind, name)), None)

    async def watch(self) -> None:
        """Check for new and removed plugins. Runs until cancelled."""
        self.paths.plugin_sockets.mkdir(parents=True, exist_ok=True)
        while True:
            await self.check()
            await trio.sleep(until_beat(time.time(), POLL_SECONDS))

    async def check(self) -> None:
        """Check the directory once."""
        sockets = _sockets(self.paths.plugin_sockets)
        for left in [each for each in self._found if each not in sockets or is_dead(each[0])]:
            gone = self._found.pop(left)
            if gone is not None:
                log.info("plugin unregistered name=%s", gone.name)
                self.changed(gone.kind, gone.name)
        for found in sockets:
            if found not in self._found:
                await self._register(found)

    async def _register(self, place: tuple[str, int]) -> None:
        """Register a plugin. If it does not respond yet, the next check tries again."""
        from k8slite.kubelet.plugins.messages import GET_INFO, MESSAGES, NOTIFY
        from raftkv.base.grpc.channel import open_channel
        from raftkv.base.grpc.status import GrpcError

        path = place[0]
        try:
            with trio.fail_after(ANSWER_SECONDS):
                async with open_channel(_socket_at(path)) as channel:
                    info = await channel.unary(GET_INFO, MESSAGES["InfoRequest"]())
                    endpoint = self._locate(info.endpoint) if info.endpoint else path
                    versions = tuple(info.supported_versions)
                    in_pod = endpoint != (info.endpoint or path)
                    plugin = Plugin(info.type, info.name, endpoint, versions, in_pod)
                    problem = self._problem(plugin)
                    status = MESSAGES["RegistrationStatus"](
                        plugin_registered=not problem, error=problem
                    )
                    await channel.unary(NOTIFY, status)
        except (GrpcError, trio.TooSlowError) as error:
            log.debug("no plugin answers at %s: %s", path, error or "too slow")
            return
        self._found[place] = None if problem else plugin
        if problem:
            log.warning("plugin refused name=%s: %s", plugin.name, problem)
            return
        log.info("plugin registered type=%s name=%s", plugin.kind, plugin.name)
        self.changed(plugin.kind, plugin.name)

    def _problem(self, plugin: Plugin) -> str:
        check = self.kinds.get(plugin.kind)
        if check is None:
            return f"no handler registered for plugin type: {plugin.kind} at socket"
        return "the plugin has no name" if not plugin.name else check(plugin)


def is_dead(path: str) -> bool:
    """Return whether nobody listens on the socket; a killed process leaves it behind."""
    try:
        with _short(path) as place, socket.socket(socket.AF_UNIX) as sock:
            sock.setblocking(False)
            sock.connect(place)
    except BlockingIOError:
        return False  # its queue is full
    except OSError:
        return True
    return False


def _sockets(directory: Path) -> list[tuple[str, int]]:
    """Return the sockets in the directory and its subdirectories, by path."""
    found = []
    for top, folders, files in os.walk(directory):
        folders.sort()
        for name in sorted(files):
            path = os.path.join(top, name)
            try:
                info = os.lstat(path)
            except FileNotFoundError:
                continue
            if stat.S_ISSOCK(info.st_mode):
                found.append((path, info.st_ino))
    return found


@contextmanager
def _short(path: str) -> Iterator[str]:
    """A short path for the socket, through an open file descriptor of its directory, as socket
    paths are limited to 108 bytes.
    """
    directory, name = os.path.split(path)
    descriptor = os.open(directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{descriptor}/{name}"
    finally:
        os.close(descriptor)


def _socket_at(path: str) -> Dial:
    async def dial() -> trio.abc.Stream:
        with _short(path) as place:
            return await trio.open_unix_socket(place)

    return dial


def dial(plugin: Plugin) -> Dial:
    """Connects to the plugin's endpoint."""
    return _socket_at(plugin.endpoint)


async def ask(plugin: Plugin, method: Method, request: Any, seconds: float) -> Any:
    """Call a plugin's method, with a timeout in seconds. Raises ConfigFailure."""
    from raftkv.base.grpc.channel import open_channel
    from raftkv.base.grpc.status import GrpcError

    name = method.path.rpartition("/")[2]
    try:
        with trio.fail_after(seconds):
            async with open_channel(dial(plugin)) as channel:
                return await channel.unary(method, request)
    except GrpcError as error:
        raise ConfigFailure(f"{name}: rpc error: {error}") from None
    except trio.TooSlowError:
        text = f"driver {plugin.name} gave no answer within {seconds:g} s"
        raise ConfigFailure(f"{name}: {text}") from None
