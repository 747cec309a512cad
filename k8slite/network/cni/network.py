"""A pod network that uses CNI plugins, for nodes that are network namespaces.

For each pod, a file stores the plugins' configuration and results, which are needed to disconnect
it, even if the configuration has changed. Plugins run in the node's namespace, so what they leave
there disappears with it.
"""

from __future__ import annotations

import contextlib
import json
import logging
import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, Protocol

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.network import namespaces
from k8slite.network.cni.conf import (
    InvalidConf,
    NetworkConf,
    address_of,
    plugin_input,
)
from k8slite.network.netlink import Rtnl
from k8slite.network.topology import POD_BRIDGE
from raftkv.base.atomic_files import write_file

log = logging.getLogger(__name__)

INTERFACE: Final = "eth0"
PLUGIN_SECONDS: Final = 60.0
SYSTEM_PATH: Final = "/usr/sbin:/usr/bin:/sbin:/bin"
NOWHERE: Final[Obj] = {}


def make_room() -> None:
    """Remove the built-in bridge, and let bridged packets pass iptables, which Services need for
    pods on the same bridge. Raises OSError.
    """
    with Rtnl() as node:
        node.delete_link(POD_BRIDGE)
    namespaces.set_sysctls(None, {"bridge/bridge-nf-call-iptables": "1"})


class PluginHost(Protocol):
    """The host on which plugins run."""

    def resolve(self, path: str) -> str:
        """Return where this process finds a path of the host. Raises OSError."""
        ...

    def command(self, program: str) -> list[str]:
        """Return a command line that runs a program of the host there. Raises OSError."""
        ...


class _Machine:
    def resolve(self, path: str) -> str:
        return path

    def command(self, program: str) -> list[str]:
        return [program]


@attrs.frozen
class CniNetwork:
    """A `PodNetwork` that calls CNI plugins. `binaries` is a search path, like PATH."""

    conf: NetworkConf
    binaries: str
    pod_cidr: str
    directory: Path
    host: PluginHost = attrs.field(factory=_Machine)
    """`binaries` and the paths of network namespaces are paths of this host."""

    @property
    def host_ports(self) -> bool:
        return any((p.get("capabilities") or {}).get("portMappings") for p in self.conf.plugins)

    def link_of(self, pod_id: str) -> str:
        """Report no interface name, because the CNI plugins choose the names."""
        return ""

    async def attach(self, pod_id: str, netns: str | None, pod: Obj = NOWHERE) -> str:
        """Connect the pod and return its address. Raises OSError with the plugin's message."""
        if netns is None:
            raise OSError(f"pod {pod_id} has no network namespace to connect")
        known = self._read(pod_id)
        if known is not None:
            same = known["address"] and known["netns"] == _identity(self.host.resolve(netns))
            if same and await self._holds(pod_id, netns, known):
                return str(known["address"])
            await self._leave(pod_id, netns, known)
        told: Obj = {
            "arguments": _arguments(pod_id, pod),
            "capabilities": {
                "portMappings": list(pod.get("ports") or ()),
                "ipRanges": [[{"subnet": self.pod_cidr}]],
            },
            "conf": attrs.asdict(self.conf),
            "netns": _identity(self.host.resolve(netns)),
            "result": None,
            "address": "",
        }
        self._write(pod_id, told)  # written first, so that an interrupted attempt can be undone
        try:
            for plugin in self.conf.plugins:
                told["result"] = await self._run("ADD", pod_id, netns, told, plugin, told["result"])
            address = address_of(told["result"], INTERFACE)
        except (OSError, InvalidConf) as error:
            with trio.CancelScope(shield=True), contextlib.suppress(OSError):
                await self._leave(pod_id, netns, told)
            raise OSError(str(error)) from None
        self._write(pod_id, {**told, "address": address})
        return address

    async def detach(self, pod_id: str, netns: str | None) -> None:
        """Disconnect the pod. Neither the pod nor its namespace need exist."""
        known = self._read(pod_id)
        if known is not None:
            await self._leave(pod_id, netns or "", known)
            self._file(pod_id).unlink(missing_ok=True)

    async def _holds(self, pod_id: str, netns: str, known: Obj) -> bool:
        """Return whether the pod's interface is unchanged.

        Only the first plugin is asked, as Debian's portmap reports missing IPv6 rules for pods
        without IPv6.
        """
        conf = _conf(known)
        if not conf.checks:
            return True
        try:
            await self._run("CHECK", pod_id, netns, known, conf.plugins[0], known["result"])
        except OSError as error:
            log.warning("pod=%s failed the CNI check, connecting it again: %s", pod_id, error)
            return False
        return True

    async def _leave(self, pod_id: str, netns: str, known: Obj) -> None:
        """Call all plugins in reverse order, even if one fails.

        Raises OSError.
        """
        conf = _conf(known)
        failed: OSError | None = None
        there = netns if netns and _exists(self.host.resolve(netns)) else ""
        for plugin in reversed(conf.plugins):
            try:
                await self._run("DEL", pod_id, there, known, plugin, known["result"])
            except OSError as error:
                log.warning("cannot disconnect pod=%s: %s", pod_id, error)
                failed = failed or error
        if failed is not None:
            raise failed

    async def _run(
        self,
        verb: str,
        pod_id: str,
        netns: str,
        told: Obj,
        plugin: Mapping[str, Any],
        previous: Obj | None,
    ) -> Obj:
        """Run a plugin and return its result. Raises OSError."""
        command = self.host.command(self._find(plugin["type"]))
        env = {
            "PATH": f"{os.environ.get('PATH', os.defpath)}:{SYSTEM_PATH}",
            "CNI_COMMAND": verb,
            "CNI_CONTAINERID": pod_id,
            "CNI_NETNS": netns,
            "CNI_IFNAME": INTERFACE,
            "CNI_ARGS": told["arguments"],
            "CNI_PATH": self.binaries,
        }
        text = plugin_input(_conf(told), plugin, told["capabilities"], previous)
        what = f"CNI plugin {plugin['type']} {verb}"
        with trio.move_on_after(PLUGIN_SECONDS):
            done = await trio.run_process(
                command,
                stdin=text,
                capture_stdout=True,
                capture_stderr=True,
                check=False,
                env=env,
            )
            return _answer(what, done.returncode, done.stdout, done.stderr)
        raise OSError(f"{what}: no answer in {PLUGIN_SECONDS:g} s")

    def _find(self, name: str) -> str:
        for directory in self.binaries.split(os.pathsep):
            program = os.path.join(directory, name)
            if shutil.which(self.host.resolve(program)):
                return program
        raise OSError(f"no plugin {name} in {self.binaries}")

    # --- records of pods ------------------------------------------------------------------------

    def _file(self, pod_id: str) -> Path:
        return self.directory / f"{pod_id}.json"

    def _read(self, pod_id: str) -> Obj | None:
        try:
            found: Obj = json.loads(self._file(pod_id).read_text())
        except FileNotFoundError:
            return None
        return found

    def _write(self, pod_id: str, known: Obj) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        write_file(self._file(pod_id), json.dumps(known).encode(), sync=False)


def _conf(known: Obj) -> NetworkConf:
    fields = dict(known["conf"])
    return NetworkConf(**{**fields, "plugins": tuple(fields["plugins"])})


def _exists(path: str) -> bool:
    return os.path.exists(path)


def _identity(netns: str) -> list[int]:
    """Identifies the namespace behind a path, since process ids are reused."""
    found = os.stat(netns)
    return [found.st_dev, found.st_ino]


def _arguments(pod_id: str, pod: Obj) -> str:
    """Return the pod's identity in CNI_ARGS, like in Kubernetes' runtimes."""
    named = {
        "IgnoreUnknown": "1",
        "K8S_POD_NAMESPACE": pod.get("namespace", ""),
        "K8S_POD_NAME": pod.get("name", ""),
        "K8S_POD_INFRA_CONTAINER_ID": pod_id,
        "K8S_POD_UID": pod_id,
    }
    return ";".join(f"{name}={value}" for name, value in named.items())


def _answer(what: str, code: int, output: bytes, errors: bytes) -> Obj:
    """Parse a CNI plugin's result. Raises OSError with the plugin's message if it failed."""
    try:
        answer = json.loads(output) if output.strip() else {}
    except ValueError:
        answer = {"msg": output.decode(errors="replace").strip()}
    if code:
        words = [str(answer[key]) for key in ("msg", "details") if answer.get(key)]
        message = "; ".join(words) or errors.decode(errors="replace").strip() or f"exit code {code}"
        raise OSError(f"{what}: {message}")
    return dict(answer)
