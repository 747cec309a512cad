"""Runs kubectl and Helm against one cluster."""

from __future__ import annotations

import json
import os
import subprocess
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

import attrs

from k8slite.api.meta import Obj
from raftkv.bench.processes import BenchFailed, last_line

PATIENCE_SECONDS: Final = 180
PARALLEL: Final = 4


@attrs.frozen
class Clients:
    """The commands of one job, which has a namespace and a directory of its own."""

    kubeconfig: Path
    directory: Path
    namespace: str

    def start(self, command: str, stdout: int = subprocess.PIPE) -> subprocess.Popen[bytes]:
        program, *words = command.split()
        cache = self.kubeconfig.parent / "kubectl-cache"
        return subprocess.Popen(
            [program, f"--namespace={self.namespace}", *words],
            env={**os.environ, "KUBECONFIG": str(self.kubeconfig), "KUBECACHEDIR": str(cache)},
            cwd=self.directory,
            stdin=subprocess.PIPE,
            stdout=stdout,
            stderr=subprocess.PIPE,
        )

    def run(self, command: str, given: bytes = b"") -> bytes:
        """Return a command's output. Raises BenchFailed."""
        with self.start(command) as process:
            try:
                output, errors = process.communicate(given, PATIENCE_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
                raise BenchFailed(f"{command}: no result after {PATIENCE_SECONDS} s") from None
        if process.returncode:
            raise BenchFailed(f"{command}: {last_line(errors)}")
        return output

    def repeat(self, times: int, command: str) -> None:
        for _ in range(times):
            self.run(command)

    def send(self, verb: str, objects: Sequence[Obj]) -> None:
        listed = {"apiVersion": "v1", "kind": "List", "items": objects}
        self.run(f"kubectl {verb} -f -", json.dumps(listed).encode())

    def send_in_parallel(self, verb: str, objects: Sequence[Obj]) -> None:
        with ThreadPoolExecutor(PARALLEL) as pool:
            list(pool.map(lambda n: self.send(verb, objects[n::PARALLEL]), range(PARALLEL)))

    def in_new_namespace(self, name: str) -> Clients:
        self.run(f"kubectl create namespace {name}")
        inside = attrs.evolve(self, namespace=name)
        wait_until("a service account", lambda: inside.run("kubectl get serviceaccounts -o name"))
        return inside

    def install(self, definitions: Sequence[Obj]) -> None:
        self.send("apply --server-side", definitions)
        names = " ".join(each["metadata"]["name"] for each in definitions)
        self.run(f"kubectl wait --for=condition=Established --timeout=60s crd {names}")


def wait_until(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            raise BenchFailed(f"gave up waiting for {what} after {PATIENCE_SECONDS} s")
        time.sleep(0.5)
