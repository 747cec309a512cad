"""Runs a containerd for the node: configuration, start, and transfer of images.

Its files are below the node's directory, except for sockets (see `containerd_files`). It keeps
running without the kubelet, as containers must. The next kubelet finds it by its socket, and
`k8slite.kubelet.cleanup` stops it.

It runs in the host's network, with access to registries. The kubelet connects the pods to their
network, so the CNI plugins that containerd calls are shell scripts that do nothing. Containers with
host networking are started in the node's network namespace by a wrapper for runc, which also
confines the containers of an isolated node.
"""

from __future__ import annotations

import logging
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import attrs
import trio

from k8slite.kubelet.images.export import write_archive
from k8slite.kubelet.images.store import StoredImage
from k8slite.kubelet.runtime.cri.containerd_files import config_of, socket_of
from k8slite.kubelet.runtime.cri.handlers import RuntimeHandler
from k8slite.kubelet.runtime.cri.sandbox_network import PLUGIN
from k8slite.kubelet.runtime.interface import RuntimeFailure
from k8slite.kubelet.runtime.shim.launcher import PATH
from raftkv.base.reports import report

log = logging.getLogger(__name__)

PAUSE: Final = "k8slite.local/pause:1"
START_SECONDS: Final = 20.0
POLL_SECONDS: Final = 0.02
PROXIES: Final = ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")

CONFIG: Final = """\
version = 2
root = {data}
state = {state}
[debug]
level = "warn"
[grpc]
address = {socket}
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
enable_unprivileged_ports = true
enable_unprivileged_icmp = true
netns_mounts_under_state_dir = true
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = {plugins}
conf_dir = {networks}
[plugins."io.containerd.grpc.v1.cri".registry]
config_path = {registries}
"""
WRAPPER: Final = Path(__file__).parents[1] / "confinement" / "wrapper.py"
SCRIPT: Final = """\
#!/bin/sh
case " $* " in *" create "* | *" exec "*) exec {enter} {confine} {program} "$@" ;; esac
exec {enter} {program} "$@"
"""
HANDLER: Final = """\
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.{name}]
runtime_type = {shim}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.{name}.options]
{options}
"""
NETWORK: Final = """\
{"cniVersion": "0.4.0", "name": "k8slite", "plugins": [{"type": "k8slite"}]}
"""


@attrs.define
class Containerd:
    """Manages a node's own containerd process.

    `outside` is a command prefix that enters the host's network. `netns` is the path of the node's
    network namespace; "" if the kubelet runs in the host's.
    """

    root_dir: Path
    outside: tuple[str, ...] = ()
    netns: str = ""
    _process: subprocess.Popen[bytes] | None = None
    _turn: trio.Lock = attrs.field(factory=trio.Lock)
    handlers: Sequence[RuntimeHandler] = attrs.field(default=(), kw_only=True)
    """The user's handlers, besides runc."""
    confinement: str = attrs.field(default="", kw_only=True)
    """As `NodeHost.confinement`."""

    @property
    def socket(self) -> str:
        return socket_of(self.root_dir)

    @property
    def data(self) -> Path:
        """Images and containers' file systems. Images are kept when a node is cleaned up."""
        return self.root_dir / "containerd"

    @property
    def registries(self) -> Path:
        """The directory of hosts.toml files, which the kubelet updates before each pull."""
        return self.root_dir / "runtime" / "certs.d"

    @property
    def plugins(self) -> Path:
        """The directory of its CNI plugins."""
        return config_of(self.root_dir).parent / "bin"

    async def ensure(self) -> None:
        """Start containerd unless it is already running. Raises RuntimeFailure or OSError."""
        async with self._turn:
            if not await self._answers():
                await self._begin()

    async def _begin(self) -> None:
        if self._process is None or self._process.poll() is not None:
            if self._process is not None:
                report("helperCrashed", helper="containerd", error=self._last_words())
            self._process = await trio.to_thread.run_sync(self._start, find_containerd())
        with trio.move_on_after(START_SECONDS):
            while not await self._answers():
                if self._process.poll() is not None:
                    raise RuntimeFailure(f"containerd ended at once: {self._last_words()}")
                await trio.sleep(POLL_SECONDS)
            return
        raise RuntimeFailure(f"containerd does not answer on {self.socket}: {self._last_words()}")

    def leave(self) -> None:
        """Detach the process, which keeps running."""
        if self._process is not None and self._process.poll() is None:
            self._process.returncode = 0  # otherwise Popen warns about a running child
        self._process = None

    async def _answers(self) -> bool:
        try:
            stream = await trio.open_unix_socket(self.socket)
        except OSError:
            return False
        await stream.aclose()
        return True

    @property
    def _log(self) -> Path:
        return self.root_dir / "runtime" / "containerd.log"

    def _last_words(self) -> str:
        try:
            lines = self._log.read_text(errors="replace").splitlines()
        except OSError:
            lines = []
        return lines[-1] if lines else "no output"

    def _start(self, binary: str) -> subprocess.Popen[bytes]:
        config = self._configure()
        path = f"{Path(binary).parent}:{os.environ.get('PATH', '')}:{PATH}"
        proxies = {
            n: os.environ[n] for n in (*PROXIES, *map(str.lower, PROXIES)) if n in os.environ
        }
        with self._log.open("wb") as output:  # truncated at each start
            process = subprocess.Popen(
                [*self.outside, binary, "--config", str(config)],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={"PATH": path, **proxies},
                cwd="/",
                start_new_session=True,
            )
        log.info("containerd pid=%d config=%s", process.pid, config)
        return process

    def _configure(self) -> Path:
        """Write the configuration files. Raises RuntimeFailure or OSError."""
        config = config_of(self.root_dir)
        runtime = config.parent
        plugins, networks = self.plugins, runtime / "net.d"
        for path in (plugins, networks, Path(self.socket).parent):
            path.mkdir(parents=True, exist_ok=True, mode=0o700)
        for name in ("loopback", "k8slite"):
            _write_script(plugins / name, PLUGIN)
        (networks / "10-k8slite.conflist").write_text(NETWORK)
        places = {
            "data": self.data,
            "state": runtime / "state",
            "socket": self.socket,
            "plugins": plugins,
            "networks": networks,
            "registries": self.registries,
        }
        quoted = {name: _toml(str(value)) for name, value in places.items()}
        handlers = map(self._handler, (RuntimeHandler("runc", "runc"), *self.handlers))
        config.write_text(CONFIG.format(pause=PAUSE, **quoted) + "".join(handlers))
        return config

    def _handler(self, handler: RuntimeHandler) -> str:
        """Return a handler's part of the configuration. Raises RuntimeFailure or OSError."""
        runtime = config_of(self.root_dir).parent
        program = shutil.which(handler.program, path=f"{os.environ.get('PATH', '')}:{PATH}")
        if program is None:
            raise RuntimeFailure(f"containerd needs {handler.program}, which is not installed")
        options = {}
        if handler.config:
            options = {"TypeUrl": f"{handler.shim}.options", "ConfigPath": handler.config}
        elif not handler.shim:
            if self.netns:
                script = runtime / f"handler-{handler.name}"
                program = str(_write_script(script, self._wrapping(program)))
            options = {"BinaryName": program, "Root": str(runtime / f"{handler.name}-state")}
        return HANDLER.format(
            name=handler.name,
            shim=_toml(handler.shim or "io.containerd.runc.v2"),
            options="\n".join(f"{key} = {_toml(value)}" for key, value in options.items()),
        )

    def _wrapping(self, program: str) -> str:
        """Return the script that containerd runs in place of an OCI runtime."""
        confine = [sys.executable, "-I", "-S", str(WRAPPER), self.confinement]
        return SCRIPT.format(
            enter=shlex.join(["nsenter", f"--net={self.netns}"]),
            confine=shlex.join(confine) if self.confinement else "",
            program=shlex.quote(program),
        )


def _toml(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def _write_script(path: Path, text: str) -> Path:
    path.write_text(text)
    path.chmod(0o755)
    return path


def find_containerd() -> str:
    """Return the path of containerd. Raises RuntimeFailure if it is not installed."""
    found = shutil.which("containerd", path=f"{os.environ.get('PATH', '')}:{PATH}")
    if found is None:
        raise RuntimeFailure(
            "containerd is not installed; install it, or name the socket of another runtime: "
            "--runtime cri=unix:///run/crio/crio.sock"
        )
    return found


def import_image(socket: str, image: StoredImage, names: Sequence[str], *, temporary: Path) -> None:
    """Import an image of the store with `ctr`. Raises RuntimeFailure or OSError."""
    with tempfile.TemporaryDirectory(dir=temporary) as work:
        archive = Path(work, "image.tar")
        write_archive(image, names, archive)
        _ctr(socket, "images", "import", str(archive))


def export_image(socket: str, name: str, archive: Path) -> None:
    """Export an image of containerd to a new file. Raises RuntimeFailure."""
    _ctr(socket, "images", "export", str(archive), name)


def _ctr(socket: str, *words: str) -> None:
    ctr = shutil.which("ctr", path=f"{os.environ.get('PATH', '')}:{PATH}")
    if ctr is None:
        raise RuntimeFailure("images need containerd's `ctr`, which is not installed")
    command = [ctr, "--address", socket, "--namespace", "k8s.io", *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        message_lines = done.stderr.strip().splitlines() or ["no output"]
        raise RuntimeFailure(f"ctr {words[0]} {words[1]} {words[-1]}: {message_lines[-1]}")
