"""Runs OCI containers with runc (preferred) or crun, as root.

A process per sandbox holds the pod's network, IPC and UTS namespaces. A container's root is an
overlay of its image's layers, mounted in its shim's mount namespace, so nothing is mounted in the
host's. The cgroups are below one group for the cluster's directory.
"""

from __future__ import annotations

import os
import posixpath
import shutil
import subprocess
import threading
from collections.abc import AsyncGenerator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.kubelet.ids import own_ids
from k8slite.kubelet.images.puller import Way
from k8slite.kubelet.images.store import ImageStore, StoredImage
from k8slite.kubelet.images.tree import root_of
from k8slite.kubelet.runtime.confinement.bundle import confine, covers_of, own_proc_of
from k8slite.kubelet.runtime.confinement.node import read_node
from k8slite.kubelet.runtime.interface import (
    ConfigFailure,
    ContainerConfig,
    ContainerStatus,
    Features,
    Resources,
    RuntimeFailure,
    SandboxConfig,
    Usage,
)
from k8slite.kubelet.runtime.local.backend import NO_LIMITS, SandboxView
from k8slite.kubelet.runtime.local.command import command_of, environment_of, stop_signal_of
from k8slite.kubelet.runtime.local.execute import Exec
from k8slite.kubelet.runtime.local.oci import cgroups
from k8slite.kubelet.runtime.local.oci.bundle import capabilities_in, capabilities_of, make_bundle
from k8slite.kubelet.runtime.local.oci.device_nodes import device_nodes, machine_devices
from k8slite.kubelet.runtime.local.oci.image_volumes import make_volumes
from k8slite.kubelet.runtime.local.oci.pod_users import IDS, first_user, take_block, with_users
from k8slite.kubelet.runtime.local.oci.rootless import adapt, check_identity
from k8slite.kubelet.runtime.local.oci.seccomp import filter_of
from k8slite.kubelet.runtime.local.oci.users import identity_of
from k8slite.kubelet.runtime.local.records import read_json, write_json
from k8slite.kubelet.runtime.local.runtime import ShimRuntime, open_shim_runtime
from k8slite.kubelet.runtime.local.usage import check_fits, of_group, of_shims
from k8slite.kubelet.runtime.shim.kernel import Failure
from k8slite.kubelet.runtime.shim.launcher import PATH
from raftkv.base.host import Host

ENV = {"PATH": PATH}
RUNTIMES: Final = ("runc", "crun")
DEFAULT_SYSCTLS: Final = (
    ("net.ipv4.ip_unprivileged_port_start", "0"),
    ("net.ipv4.ping_group_range", "0 2147483647"),
)
"""As in containerd: users other than root may bind port 80, and ping."""


def _installed(name: str) -> str | None:
    return shutil.which(name, path=f"{os.environ.get('PATH', '')}:{PATH}")


def find_oci(handler: str = "") -> str:
    """Return the path of the preferred OCI runtime, or of the one named `handler`.

    Raises RuntimeFailure if there is none.
    """
    if handler and handler not in RUNTIMES:
        raise RuntimeFailure(f'no runtime for "{handler}" is configured')
    for name in (handler,) if handler else RUNTIMES:
        if found := _installed(name):
            return found
    if handler:
        raise RuntimeFailure(f'no runtime for "{handler}" is configured: it is not installed')
    raise RuntimeFailure(
        "neither runc nor crun is installed; install runc, or use --runtime process"
    )


class OciBackend:
    """The `Backend` that runs containers with runc or crun."""

    name = "oci"
    sandbox_processes = True

    def __init__(self, root_dir: Path, binary: str, confinement: str = "") -> None:
        self._binary = binary
        self._confinement = confinement
        self._state = root_dir / "runtime" / "oci"
        self._parent = cgroups.place_of(root_dir)
        ids = own_ids()
        self._ids = None if ids.is_whole else ids
        """The IDs of our user namespace; None if we are root on the host."""
        limited = not cgroups.why_no_limits(self._parent)
        self.features = Features(
            mounts=True,
            real_processes=True,
            limits=limited,
            shared_processes=True,
            shared_memory=False,
            own_users=self._ids is None,
            read_only_below=True,
            handlers=tuple(filter(_installed, RUNTIMES)),
        )
        self._choosing = threading.Lock()
        self._oom_score_adj_min = int(Path("/proc/self/oom_score_adj").read_text())
        status = dict(
            line.split(":\t", 1) for line in Path("/proc/self/status").read_text().splitlines()
        )
        self._capabilities = capabilities_in(int(status["CapBnd"], 16))
        first = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True)
        words = first.stdout.split("\n")[0].split()
        self.version = f"{words[0]}-{words[-1]}"

    def sandbox(self, directory: Path, config: SandboxConfig) -> dict[str, Any]:
        find_oci(config.handler)
        if self.features.limits:
            cgroups.make_group(f"{self._parent}/pod{config.pod_uid}", config.resources)
        users = {}
        if config.own_users:
            with self._choosing:
                users = {"first_user": take_block(directory, config.pod_uid), "users": IDS}
        given = dict(config.sysctls)
        own = {} if config.host_network else {k: v for k, v in DEFAULT_SYSCTLS if k not in given}
        return {
            "dir": str(directory),
            "hostname": config.hostname,
            "host_network": config.host_network,
            "host_ipc": config.host_ipc,
            "share_processes": config.share_process_namespace and not config.host_pid,
            "sysctls": list(given.items()),
            "wishes": list(own.items()),
            **users,
        }

    def container(
        self, directory: Path, config: ContainerConfig, sandbox: SandboxView, image: StoredImage
    ) -> dict[str, Any]:
        if not image.layers:
            raise RuntimeFailure(
                f"image {config.image} has no root file system for a container"
                + (" (busybox-static is not installed)" if image.programs else "")
            )
        for name in ("rootfs", "upper", "work"):
            (directory / name).mkdir()
        os.chown(directory / "upper", 0, 0)  # the container's root has its owner and mode
        (directory / "upper").chmod(0o755)
        group = f"{self._parent}/pod{sandbox.config.pod_uid}/{directory.name}"
        env = environment_of(config, image.config, hostname=sandbox.config.hostname)
        env.setdefault("PATH", PATH)
        if config.security.privileged and self._ids is None and not self._confinement:
            config = attrs.evolve(config, devices=(*machine_devices(), *config.devices))
        identity = identity_of(config.security, image.config.user, image.layers)
        if self._ids is not None:
            identity = check_identity(identity, self._ids)
        volumes = make_volumes(image, config.mounts, directory / "volumes")
        bundle = make_bundle(
            attrs.evolve(config, mounts=(*volumes, *config.mounts)),
            argv=command_of(config, image.config),
            env=env,
            cwd=posixpath.join("/", config.working_dir or image.config.working_dir),
            identity=identity,
            namespaces_pid=sandbox.pid,
            host_pid=sandbox.config.host_pid,
            pid_namespace=_pid_namespace(directory, config, sandbox),
            cgroup=group,
            oom_score_adj_min=self._oom_score_adj_min,
            nodes=device_nodes(config.devices),
            seccomp=filter_of(
                config.security.seccomp, capabilities_of(config.security, self._capabilities)
            ),
            there=self._capabilities,
            one_tree=cgroups.is_one_tree(),
        )
        bundle, after_creation = self._confine(bundle, sandbox)
        bundle = adapt(bundle, own_ids(), limited=self.features.limits)
        bundle_dir = directory / "bundle"
        lower = list(root_of(image.layers).paths)
        target = str(bundle_dir / "rootfs")
        first = first_user(directory.parent.parent / "sandboxes" / sandbox.id)
        mapped: dict[str, Any] = {}
        if first:
            bundle, mapped = with_users(bundle, first, sandbox.pid, lower, directory)
            os.chown(directory / "upper", first, first)
            lower = [f"{mapped['place']}/layers/{number}" for number in range(len(lower))]
            target = bundle["root"]["path"]
        write_json(directory / "config-oci.json", bundle)
        bundle_dir.mkdir()
        (directory / "config-oci.json").rename(bundle_dir / "config.json")
        (directory / "rootfs").rename(bundle_dir / "rootfs")
        handler = sandbox.config.handler
        binary = find_oci(handler) if handler else self._binary
        return {
            "cwd": "/",
            "stop_signal": stop_signal_of(config, image.config),
            "user": attrs.asdict(identity),
            "overlay": {
                "lower": lower,
                "upper": str(directory / "upper"),
                "work": str(directory / "work"),
                "target": target,
                "options": ",index=off" if self._ids is None else ",userxattr",
            },
            **({"mapped": mapped} if mapped else {}),
            **after_creation,
            "unmount": _hidden(binary),
            "shared": [m.host_path for m in config.mounts if m.propagation == "shared"],
            "oom_files": cgroups.oom_files(group),
            "oci": self._commands(binary, directory, bundle_dir),
        }

    def _confine(
        self, bundle: dict[str, Any], sandbox: SandboxView
    ) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the bundle for this node, and what the shim must mount in the container."""
        if not self._confinement:
            return bundle, {}
        node = read_node(self._confinement)
        in_user_namespace = self._ids is not None or sandbox.config.own_users
        try:
            confined = confine(bundle, node, in_user_namespace=in_user_namespace)
        except Failure as failure:
            raise ConfigFailure(str(failure)) from None
        covering = covers_of(confined, node)
        own_proc = own_proc_of(confined, node)
        return confined, {"covering": covering, "own_proc": own_proc}

    def _commands(self, binary: str, directory: Path, bundle: Path) -> dict[str, Any]:
        log = str(directory / "oci.log")
        pid_file = str(directory / "pid")
        base = [binary, "--root", str(self._state), "--log", log, "--log-format", "json"]
        name = directory.name
        create = ["create", "--bundle", str(bundle), "--pid-file", pid_file]
        return {
            "env": ENV,
            "log": log,
            "pid_file": pid_file,
            "create": [*base, *create, name],
            "start": [*base, "start", name],
            "delete": [*base, "delete", "--force", name],
        }

    @staticmethod
    def exec(directory: Path, command: tuple[str, ...], *, tty: bool = False) -> Exec:
        stem = directory / f"exec-{os.urandom(6).hex()}"
        pid_file, log = f"{stem}.pid", f"{stem}.log"
        spec = read_json(directory / "shim.json")
        base = (*spec["oci"]["create"][:3], "--log", log, "--log-format", "json")
        if not tty:
            argv = (*base, "exec", "--pid-file", pid_file, directory.name, *command)
            return Exec(argv, ENV, str(directory), pid_file, log, container=str(directory))
        # Only with a process file can the terminal's size be set before the command starts.
        process = read_json(directory / "bundle" / "config.json")["process"]
        env = [*(v for v in process["env"] if not v.startswith("TERM=")), "TERM=xterm"]
        path = Path(f"{stem}.json")
        write_json(path, {**process, "args": list(command), "terminal": True, "env": env})
        options = ("--pid-file", pid_file, "--tty", "--process", str(path))
        argv = (*base, "exec", *options, directory.name)
        return Exec(argv, ENV, str(directory), pid_file, log, str(path), str(directory))

    def unsupported(self, config: ContainerConfig) -> tuple[str, ...]:
        notes = []
        if config.resources.has_limits and not self.features.limits:
            notes.append(NO_LIMITS)
        if config.security.apparmor == "runtime":
            notes.append("there is no AppArmor profile of its own: the container has none")
        return tuple(notes)

    def usage(self, containers: Mapping[Path, ContainerStatus]) -> dict[str, Usage]:
        if not self.features.limits:
            return of_shims(containers)
        found = {
            status.id: of_group(f"{self._parent}/pod{status.pod_uid}/{directory.name}")
            for directory, status in containers.items()
        }
        return {each: usage for each, usage in found.items() if usage is not None}

    def update(self, directory: Path, pod_uid: str, resources: Resources) -> None:
        if self.features.limits:
            group = f"{self._parent}/pod{pod_uid}/{directory.name}"
            check_fits(of_group(group), resources)
            cgroups.set_limits(group, resources)

    def update_pod(self, pod_uid: str, resources: Resources) -> None:
        if self.features.limits:
            group = f"{self._parent}/pod{pod_uid}"
            check_fits(of_group(group), resources)
            cgroups.make_group(group, resources)

    def forget(self, directory: Path) -> None:
        spec = read_json(directory / "shim.json")
        if spec is not None and not (directory / "exit.json").exists():
            subprocess.run(spec["oci"]["delete"], env=ENV, capture_output=True, check=False)

    def forget_pod(self, pod_uid: str) -> None:
        cgroups.remove_groups(f"{self._parent}/pod{pod_uid}")


def _hidden(binary: str) -> list[str]:
    """Return the paths to hide from the runtime: crun rejects a hybrid cgroup v1/v2 layout."""
    hybrid = cgroups.HYBRID.is_dir() and "crun" in Path(binary).name
    return [str(cgroups.HYBRID)] if hybrid else []


def _pid_namespace(directory: Path, config: ContainerConfig, sandbox: SandboxView) -> str:
    """Return the PID namespace of the pod, the target container or the node to join, if any."""
    if sandbox.config.share_process_namespace and not sandbox.config.host_pid:
        return f"/proc/{sandbox.pid}/ns/pid"
    if not config.target_id:
        return sandbox.config.node_pid_namespace
    state = read_json(directory.parent / config.target_id / "state.json")
    if state is None:
        raise RuntimeFailure(f"container {config.name}: its target has not started")
    return f"/proc/{state['pid']}/ns/pid"


@asynccontextmanager
async def open_oci_runtime(
    root_dir: str | Path,
    host: Host,
    images: ImageStore,
    *,
    binary: str = "",
    registry_way: Way = (),
    confinement: str = "",
) -> AsyncGenerator[ShimRuntime]:
    """Open the `oci` runtime with its state in `ROOT_DIR/runtime`. Needs root.

    Raises RuntimeFailure if no OCI runtime is installed or the user is not root.
    """
    if os.geteuid() != 0:
        raise RuntimeFailure("the oci runtime needs root; use --runtime process without")
    root = Path(os.path.abspath(root_dir))  # noqa: ASYNC240
    backend = OciBackend(root, binary or find_oci(), confinement)
    async with open_shim_runtime(root_dir, host, images, backend, registry_way) as runtime:
        yield runtime
