"""A pod network whose CNI configuration and plugins an add-on installs on the node.

Like a container runtime, it reads the configuration anew for each pod, and runs the plugins on the
node's host, because they open absolute paths such as /run/flannel/subnet.env.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.network.cni.conf import InvalidConf, NetworkConf, parse
from k8slite.network.cni.files import SUFFIXES
from k8slite.network.cni.network import NOT_READY, CniNetwork, PluginHost
from raftkv.base.linux.syscalls import MNT_DETACH, MS_BIND, UMOUNT_NOFOLLOW, checked, libc
from raftkv.base.text_files import read_host_file

CONFIGURATIONS: Final = "/etc/cni/net.d"
PLUGINS: Final = "/opt/cni/bin"
ADDRESSES: Final = "/var/lib/cni/networks"
NAMESPACES: Final = "/var/run/netns"
NOT_INSTALLED: Final = "cni plugin not initialized"
UNDO_SECONDS: Final = 5.0
NO_PLUGINS: Final = NetworkConf("", "", ())


@attrs.frozen
class InstalledNetwork:
    """A `PodNetwork`. `directory` holds the records of pods, and survives a reboot."""

    host: PluginHost
    pod_cidr: str
    directory: Path

    async def problem(self) -> str:
        """Explain why no pod can be connected now, or return ""."""
        try:
            conf = self._read_conf()
        except OSError as error:
            return str(error)
        return await self._network(conf).problem()

    @property
    def host_ports(self) -> bool:
        try:
            return self._network(self._read_conf()).host_ports
        except OSError:
            return True  # the pod waits for the add-on, which may well forward ports

    def link_of(self, pod_id: str) -> str:
        return ""

    async def attach(self, pod_id: str, netns: str | None, pod: Obj) -> str:
        """Connect the pod and return its address. Raises OSError with the plugin's message."""
        if netns is None:
            raise OSError(f"pod {pod_id} has no network namespace to connect")
        network = self._network(self._read_conf())
        if not self._is_named(pod_id, netns):
            await self.detach(pod_id, None)  # an earlier sandbox, perhaps from before a reboot
            self._name_namespace(pod_id, netns)
        try:
            return await network.attach(pod_id, _name_of(pod_id), pod)
        except BaseException:
            # The pod gets no sandbox, so nobody else would release what the plugins have taken.
            with trio.move_on_after(UNDO_SECONDS, shield=True), contextlib.suppress(OSError):
                await self.detach(pod_id, None)
            self._release_namespace(pod_id)
            raise

    async def detach(self, pod_id: str, netns: str | None) -> None:
        """Disconnect the pod, with the configuration that connected it. Raises OSError."""
        await self._network(NO_PLUGINS).detach(pod_id, _name_of(pod_id))
        self._release_namespace(pod_id)

    def _network(self, conf: NetworkConf) -> CniNetwork:
        return CniNetwork(conf, PLUGINS, self.directory, cgroup="/", host=self.host)

    def _read_conf(self) -> NetworkConf:
        """Read the first configuration by name. Raises OSError."""
        names: list[str] = []
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            names = os.listdir(self.host.resolve(CONFIGURATIONS))
        first = min((name for name in names if name.endswith(SUFFIXES)), default="")
        if not first:
            raise OSError(NOT_READY + NOT_INSTALLED)
        path = f"{CONFIGURATIONS}/{first}"
        text = read_host_file(self.host.resolve(path))
        try:
            return parse(text, pod_cidr=self.pod_cidr, data_directory=ADDRESSES)
        except InvalidConf as error:
            raise OSError(f"{NOT_READY}{path}: {error}") from None

    def _file_of(self, pod_id: str) -> Path:
        return Path(self.host.resolve(_name_of(pod_id)))

    def _is_named(self, pod_id: str, netns: str) -> bool:
        named = self._file_of(pod_id)
        return named.exists() and named.samefile(netns)

    def _name_namespace(self, pod_id: str, netns: str) -> None:
        """Bind the namespace to a file of the host, whose /proc does not show the sandbox."""
        named = self._file_of(pod_id)
        named.parent.mkdir(parents=True, exist_ok=True)
        named.touch()
        result = libc.mount(os.fsencode(netns), bytes(named), None, MS_BIND, None)
        checked(result, "name the pod's network namespace")

    def _release_namespace(self, pod_id: str) -> None:
        named = self._file_of(pod_id)
        libc.umount2(bytes(named), MNT_DETACH | UMOUNT_NOFOLLOW)
        named.unlink(missing_ok=True)


def _name_of(pod_id: str) -> str:
    return f"{NAMESPACES}/cni-{pod_id}"
