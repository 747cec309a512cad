"""The kubectl client, image and pod template that are the same for both kinds of cluster."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any, Final

import attrs

from k8slite.kubelet.images.builtin import make_builtin
from k8slite.kubelet.images.config import ImageConfig
from k8slite.kubelet.images.export import write_archive
from k8slite.kubelet.images.store import StoredImage
from raftkv.bench.processes import BenchFailed, last_line

IMAGE: Final = "localhost/bench:1"
TIMEOUT_SECONDS: Final = 300


def write_image(work: Path) -> Path:
    """Write an image archive with the host's busybox. It also serves as the sandbox image."""
    layer = make_builtin(work, work)
    config = ImageConfig(command=("/bin/sleep", "1000000"), env=("PATH=/bin",))
    image = StoredImage("", "", (IMAGE,), layer.size_bytes, config, (layer.path,))
    write_archive(image, image.names, work / "image.tar")
    return work / "image.tar"


def pod_spec(script: str, **fields: Any) -> dict[str, Any]:
    """Return the spec of a pod that runs a shell script, and exits promptly on SIGTERM."""
    command = ["sh", "-c", f"trap 'exit 0' TERM; {{ {script}; }} & wait"]
    return {"containers": [{"name": "main", "image": IMAGE, "command": command, **fields}]}


@attrs.frozen
class Kubectl:
    """Runs kubectl against one cluster. All methods raise BenchFailed."""

    kubeconfig: Path
    protocol: str = "websocket"

    def _environment(self) -> dict[str, str]:
        websockets = "true" if self.protocol == "websocket" else "false"
        return os.environ | {
            "KUBECONFIG": str(self.kubeconfig),
            "KUBECACHEDIR": str(self.kubeconfig.with_name("kubectl-cache")),
            "KUBERC": "off",
            "KUBECTL_REMOTE_COMMAND_WEBSOCKETS": websockets,
            "KUBECTL_PORT_FORWARD_WEBSOCKETS": websockets,
        }

    @contextlib.contextmanager
    def running(
        self,
        *arguments: str,
        stdin: IO[bytes] | int = subprocess.PIPE,
        stdout: IO[bytes] | int = subprocess.PIPE,
    ) -> Iterator[subprocess.Popen[bytes]]:
        """Start kubectl. It is killed at the end of the block, or after TIMEOUT_SECONDS."""
        command = ["kubectl", "--namespace=default", *arguments]
        env = self._environment()
        with subprocess.Popen(
            command, bufsize=0, stdin=stdin, stdout=stdout, stderr=subprocess.PIPE, env=env
        ) as process:
            timeout = threading.Timer(TIMEOUT_SECONDS, process.kill)
            timeout.start()
            try:
                yield process
            finally:
                timeout.cancel()
                process.kill()

    def __call__(self, *arguments: str, data: bytes | None = None, **files: IO[bytes]) -> bytes:
        """Run kubectl and return its output. `files` may redirect `stdin` and `stdout`."""
        with self.running(*arguments, **files) as process:
            output, errors = process.communicate(data)
        if process.returncode:
            reason = last_line(errors) if process.returncode > 0 else "timed out or was killed"
            raise BenchFailed(f"kubectl {' '.join(arguments)}: {reason}")
        return output or b""

    def create(self, version: str, kind: str, name: str, spec: dict[str, Any]) -> None:
        manifest = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}
        self("create", "--validate=false", "--filename=-", data=json.dumps(manifest).encode())

    def start_pod(self, name: str, spec: dict[str, Any]) -> None:
        """Create a pod, and wait until it is ready."""
        self.create("v1", "Pod", name, spec)
        self("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=90s")
