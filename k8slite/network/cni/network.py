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
import posixpath
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, Protocol

import attrs
import trio

from k8slite.api.meta import Obj
from k8slite.network import namespaces
from k8slite.network.cni.capabilities import capabilities_of
from k8slite.network.cni.conf import (
    CHECKED_FROM,
    STATUS_FROM,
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
STATUS_SECONDS: Final = 10.0
SYSTEM_PATH: Final = "/usr/sbin:/usr/bin:/sbin:/bin"
NOWHERE: Final[Obj] = {}
NOT_READY: Final = (
    "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady "
    "message:Network plugin returns error: "
)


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
    directory: Path
    cgroup: str = ""
    """The parent of the pods' cgroups as plugins see it, or "" if it is unknown."""
    host: PluginHost = attrs.field(factory=_Machine)
    """`binaries` and the paths of network namespaces are paths of this host."""

    @property
    def host_ports(self) -> bool:
        return any((p.get("capabilities") or {}).get("portMappings") for p in self.conf.plugins)

    def link_of(self, pod_id: str) -> str:
        """Report no interface name, because the CNI plugins choose the names."""
        return ""

    async def problem(self) -> str:
        """Ask the plugins why no pod can be connected now, and return that or ""."""
        for plugin in self.conf.plugins if self.conf.is_at_least(STATUS_FROM) else ():
            text = plugin_input(self.conf, plugin, {}, None)
            try:
                await self._call("STATUS", plugin["type"], {}, text, STATUS_SECONDS)
            except OSError as error:
                return f"{NOT_READY}{error}"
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
        if problem := await self.problem():
            raise OSError(f"network is not ready: {problem}")
        told: Obj = {
            "arguments": _arguments(pod_id, pod),
            "capabilities": self._capabilities(pod_id, pod),
            "conf": attrs.asdict(self.conf),
            "netns": _identity(self.host.resolve(netns)),
            "result": None,
            "address": "",
        }
        self._write(pod_id, told)  # written first, so that an interrupted attempt can be undone
        result = None
        try:
            for plugin in self.conf.plugins:
                result = await self._run("ADD", pod_id, netns, told, plugin, result)
            address = address_of(result or {}, INTERFACE)
        except (OSError, InvalidConf) as error:
            with trio.CancelScope(shield=True), contextlib.suppress(OSError):
                await self._leave(pod_id, netns, told)
            raise OSError(str(error)) from None
        self._write(pod_id, {**told, "result": result, "address": address})
        return address

    def _capabilities(self, pod_id: str, pod: Obj) -> Obj:
        cgroup = self.cgroup and posixpath.join(self.cgroup, f"pod{pod_id}")
        try:
            return capabilities_of(pod, cgroup)
        except ValueError as error:
            raise OSError(str(error)) from None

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
        """Call all plugins in reverse order, even if one fails. Raises OSError.

        As in containerd, a plugin that finds nothing to delete ends the chain without an error.
        """
        conf = _conf(known)
        failed: OSError | None = None
        there = netns if netns and _exists(self.host.resolve(netns)) else ""
        result = known["result"] if conf.is_at_least(CHECKED_FROM) else None
        for plugin in reversed(conf.plugins):
            try:
                await self._run("DEL", pod_id, there, known, plugin, result)
            except OSError as error:
                if _found_nothing(error, has_namespace=bool(there)):
                    log.info("pod=%s counts as disconnected: %s", pod_id, error)
                    break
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
        """Run a plugin for a pod, and return its result. Raises OSError."""
        of_pod = {
            "CNI_CONTAINERID": pod_id,
            "CNI_NETNS": netns,
            "CNI_IFNAME": INTERFACE,
            "CNI_ARGS": told["arguments"],
        }
        text = plugin_input(_conf(told), plugin, told["capabilities"], previous)
        return await self._call(verb, plugin["type"], of_pod, text, PLUGIN_SECONDS)

    async def _call(
        self, verb: str, program: str, of_pod: Mapping[str, str], text: bytes, seconds: float
    ) -> Obj:
        command = self.host.command(self._find(program))
        env = {
            "PATH": f"{os.environ.get('PATH', os.defpath)}:{SYSTEM_PATH}",
            "CNI_COMMAND": verb,
            "CNI_PATH": self.binaries,
            **of_pod,
        }
        what = f"CNI plugin {program} {verb}"
        with trio.move_on_after(seconds):
            done = await trio.run_process(
                command,
                stdin=text,
                capture_stdout=True,
                capture_stderr=True,
                check=False,
                env=env,
            )
            return _answer(what, done.returncode, done.stdout, done.stderr)
        raise OSError(f"{what}: no answer in {seconds:g} s")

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


def _found_nothing(error: OSError, *, has_namespace: bool) -> bool:
    """Apply containerd's rule for a failed DEL. CNI has no error code for it, only these words."""
    words = str(error)
    return "not found" in words or (not has_namespace and "no such file or directory" in words)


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
        answer = None
    if not isinstance(answer, dict):
        answer = {"msg": output.decode(errors="replace").strip()}
    if code:
        words = [str(answer[key]) for key in ("msg", "details") if answer.get(key)]
        message = "; ".join(words) or errors.decode(errors="replace").strip() or f"exit code {code}"
        raise OSError(f"{what}: {message}")
    return dict(answer)
