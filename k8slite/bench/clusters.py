"""A fresh cluster for one measurement, and a client for its API.

The cluster has only fake nodes. It is always deleted at the end.
"""

from __future__ import annotations

import base64
import http.client
import json
import os
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

import attrs
import yaml

from k8slite.bench.connections import Target, closed_loop
from k8slite.cluster.launcher.janitor import deleted_if_killed
from k8slite.cluster.state.layout import Layout
from raftkv.base.python import module_command
from raftkv.bench.processes import BenchFailed, processor_seconds, resident_bytes

COMMAND = module_command("k8slite.cli.main")
REALISTIC = {"cluster": "realistic"}
"""The field by which results name the default kind of cluster."""
JSON = "application/json"
SHOWN = ("apiserver", "controller-manager", "fleet", "raftkv", "scheduler")


def output_of(words: list[str], environment: Mapping[str, str] = os.environ) -> str:
    """Run a command and return its output. Raises BenchFailed."""
    done = subprocess.run(words, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise BenchFailed(f"{' '.join(words[2:])}: {done.stderr.strip()}")
    return done.stdout


@attrs.frozen
class Cluster:
    """A running cluster: a client for its API server, and the processes of its components."""

    api: Api
    pids: Mapping[str, int]
    k8slite: Callable[..., str] | None = None
    """Runs a command on this cluster and returns its output, if `up` made the cluster."""

    def memory(self) -> dict[str, int]:
        """Resident memory of each component, in bytes."""
        return {own: resident_bytes(pid) for own, pid in self.pids.items()}

    def processor_seconds(self) -> dict[str, float]:
        """Return each component's total CPU time."""
        return {own: processor_seconds(pid) for own, pid in self.pids.items()}


def kind_line(results: Mapping[str, Any]) -> str:
    """The line below a table that names the kind of cluster."""
    return f"measured on a {results['cluster']} cluster\n"


@contextmanager
def temporary_home(name: str) -> Iterator[Path]:
    """A K8SLITE_HOME, in which the cluster of this name is deleted if this process is killed."""
    with tempfile.TemporaryDirectory(prefix="k8slite-bench-") as directory:
        home = Path(directory) / "home"
        with deleted_if_killed(name, Layout(home / name)):
            yield home


@contextmanager
def open_cluster(
    name: str,
    store: str = "raftkv",
    nodes: int = 0,
    control_planes: int = 1,
    command: Sequence[str] = COMMAND,
    flags: Sequence[str] = (),
) -> Iterator[Cluster]:
    """Start a cluster, and delete it at the end. `flags` are for `up`. Raises BenchFailed."""
    with temporary_home(name) as home:
        environment = {**os.environ, "K8SLITE_HOME": str(home)}

        def k8slite(*words: str) -> str:
            return output_of([*command, *words, "--name", name], environment)

        try:
            size = ["--control-planes", str(control_planes), "--nodes", str(nodes)]
            k8slite("up", "--detach", *size, "--runtime", "fake", "--store", store, *flags)
            rows = json.loads(k8slite("status", "-o", "json"))["components"]
            pids = {own: row["pid"] for own, row in rows.items() if own.startswith(SHOWN)}
            yield Cluster(Api(_target(k8slite("kubeconfig"), home.parent)), pids, k8slite)
        finally:
            with suppress(BenchFailed):
                k8slite("down")


def _target(kubeconfig: str, directory: Path) -> Target:
    config = yaml.safe_load(kubeconfig)
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    ca, certificate = directory / "ca.pem", directory / "client.pem"
    ca.write_bytes(base64.b64decode(cluster["certificate-authority-data"]))
    both = [user["client-certificate-data"], user["client-key-data"]]
    certificate.write_bytes(b"".join(map(base64.b64decode, both)))
    server = urlsplit(cluster["server"])
    return Target(server.hostname, server.port, str(ca), certificate=str(certificate))


class Api:
    """A client with administrator permissions. Methods raise BenchFailed and OSError."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self._tls = target.context()

    def connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(self.target.host, self.target.port, context=self._tls)

    def fetch(self, method: str, path: str, body: bytes | None = None, kind: str = JSON) -> bytes:
        """The body of the response to one request."""
        with closing(self.connect()) as connection:
            connection.request(method, path, body, {"Content-Type": kind, **self.target.headers()})
            answer = connection.getresponse()
            data = answer.read()
        if answer.status >= 300:
            raise BenchFailed(f"{method} {path}: {answer.status} {data[:200]!r}")
        return data

    def one(self, method: str, path: str, body: bytes | None = None, kind: str = JSON) -> Any:
        """Send one request and decode its JSON response."""
        return json.loads(self.fetch(method, path, body, kind))

    def many(self, path: str, bodies: list[bytes], connections: int) -> None:
        """POST all bodies."""
        requests = (self.target.request("POST", path, body) for body in bodies)
        found = closed_loop(self.target, connections, lambda *_: next(requests, None))
        if "errors" in found:
            raise BenchFailed(f"POST {path}: {found['last_error']}")


class Arrivals:
    """Counts pods that begin to match a field selector, by a watch."""

    def __init__(self, api: Api, selector: str, wanted: int) -> None:
        self.count = 0
        self._done = threading.Event()
        self._wanted = wanted
        version = api.one("GET", "/api/v1/pods?limit=1")["metadata"]["resourceVersion"]
        threading.Thread(target=self._follow, args=(api, selector, version), daemon=True).start()

    def _follow(self, api: Api, selector: str, version: str) -> None:
        """Follow a watch, resuming it whenever kube-apiserver closes it for falling behind."""
        while True:
            query = urlencode({"watch": 1, "resourceVersion": version, "fieldSelector": selector})
            with closing(api.connect()) as connection:
                connection.request("GET", f"/api/v1/pods?{query}", headers=api.target.headers())
                line = b""
                for line in connection.getresponse():
                    self.count += line.startswith(b'{"type":"ADDED"')
                    if self.count == self._wanted or line.startswith(b'{"type":"ERROR"'):
                        self._done.set()
                        return
            if line:
                version = json.loads(line)["object"]["metadata"]["resourceVersion"]

    def wait(self, seconds: float) -> bool:
        """Wait for the end of the watch. Returns whether all wanted pods have arrived."""
        self._done.wait(seconds)
        return self.count == self._wanted
