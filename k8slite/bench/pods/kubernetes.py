"""Runs Kubernetes with one real node, inside the namespaces that `isolation` has prepared."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any, Final

import trio

from k8slite.bench.clusters import output_of
from k8slite.bench.pods.isolation import NODE_IP
from k8slite.bench.pods.kubectl import IMAGE, Kubectl, write_image
from k8slite.bench.pods.requirements import cni_directory
from k8slite.bench.servers import open_kubernetes
from raftkv.bench.processes import BenchFailed, last_line, start

NODE: Final = "node-1"
SOCKET: Final = "/run/containerd/containerd.sock"
READY_SECONDS: Final = 120.0
UNTHROTTLED: Final = 100_000


@contextlib.asynccontextmanager
async def open_kubernetes_with_node(work: Path, cgroup: str) -> AsyncIterator[Kubectl]:
    """Start the cluster, with its pods below `cgroup`. Raises BenchFailed.

    The node's processes end with the PID namespace.
    """
    daemons = _Daemons(work)
    daemons.start("containerd", "--config", _containerd_config(work))
    async with open_kubernetes(1, ["scheduler", "controller-manager"]) as control_plane:
        kubectl = Kubectl(Path(control_plane.api.target.ca).with_name("kubeconfig"))
        access = f"--kubeconfig={kubectl.kubeconfig}"
        load = ["ctr", "-a", SOCKET, "-n", "k8s.io", "images", "import", str(write_image(work))]
        await daemons.retry(output_of, load)
        config = _write_json(work / "kubelet.json", _kubelet_config(work, cgroup))
        node = ["--hostname-override", NODE, "--node-ip", NODE_IP]
        daemons.start("kubelet", access, "--config", config, *node)
        await daemons.retry(
            kubectl, "wait", "--for=condition=Ready", f"node/{NODE}", "--timeout=2s"
        )
        await daemons.retry(kubectl, "get", "serviceaccount/default", "configmap/kube-root-ca.crt")
        yield kubectl


class _Daemons:
    """Background processes, each with a log file."""

    def __init__(self, logs: Path) -> None:
        self._logs = logs
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, *arguments: str) -> None:
        self._running[name] = start([name, *arguments], self._logs / f"{name}.log")

    async def retry(self, function: Callable[..., object], *arguments: object) -> None:
        """Call a function until it succeeds. Raises BenchFailed as soon as a daemon has exited."""
        deadline = trio.current_time() + READY_SECONDS
        while True:
            for name, process in self._running.items():
                if process.poll() is not None:
                    log = (self._logs / f"{name}.log").read_bytes()
                    raise BenchFailed(f"{name} exited: {last_line(log)}")
            try:
                await trio.to_thread.run_sync(function, *arguments)
            except BenchFailed:
                if trio.current_time() > deadline:
                    raise
                await trio.sleep(0.3)
            else:
                return


def _containerd_config(work: Path) -> str:
    """Write the config files of containerd and the pod network, and return the former's path."""
    addresses = {"type": "host-local", "ranges": [[{"subnet": "10.244.0.0/24"}]]}
    bridge = {"type": "bridge", "isGateway": True, "ipam": addresses}
    (work / "cni").mkdir()
    network = {"cniVersion": "0.4.0", "name": "bench", "plugins": [bridge]}
    _write_json(work / "cni" / "bench.conflist", network)
    cri = 'plugins."io.containerd.grpc.v1.cri"'
    settings = {
        "version": 2,
        "imports": [],
        "disabled_plugins": ["io.containerd.internal.v1.opt"],  # it creates /opt/containerd
        f"{cri}.sandbox_image": IMAGE,
        f"{cri}.disable_apparmor": True,  # its profile would stay in the host's kernel
        f"{cri}.restrict_oom_score_adj": True,  # root in a container may not lower the score
        f"{cri}.cni.bin_dir": cni_directory(),
        f"{cri}.cni.conf_dir": str(work / "cni"),
    }
    path = work / "containerd.toml"
    path.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items()))
    return str(path)


def _kubelet_config(work: Path, cgroup: str) -> dict[str, Any]:
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": f"unix://{SOCKET}",
        "cgroupRoot": cgroup,
        "volumePluginDir": str(work / "volume-plugins"),
        "kubeAPIQPS": UNTHROTTLED,
        "kubeAPIBurst": UNTHROTTLED,
        # Only the benchmark's processes can reach this network namespace.
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        # A workstation may have swap, cgroup v1, a resolv.conf in /run and a nearly full disk.
        "failSwapOn": False,
        "failCgroupV1": False,
        "resolvConf": "",
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"memory.available": "100Mi"},
    }


def _write_json(path: Path, document: object) -> str:
    path.write_text(json.dumps(document))
    return str(path)
