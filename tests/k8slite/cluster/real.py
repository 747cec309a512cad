"""Clusters of real processes for tests, each with its own home directory and clean-up."""

from __future__ import annotations

import base64
import contextlib
import functools
import http.client
import json
import os
import signal
import ssl
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import attrs
import yaml

from k8slite.cluster.control_socket import control
from k8slite.cluster.launcher.cleanup import leftovers, strays
from k8slite.cluster.state.layout import Layout
from tests.ports import free_port
from tests.waiting import eventually

PATIENCE_SECONDS: Final = 60.0


@functools.lru_cache(maxsize=8)
def _server_of(kubeconfig: str) -> tuple[str, ssl.SSLContext]:
    """The URL and the credentials in a kubeconfig. Reading them costs more than a request."""
    config = yaml.safe_load(kubeconfig)
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    ca = base64.b64decode(cluster["certificate-authority-data"]).decode()
    context = ssl.create_default_context(cadata=ca)
    with tempfile.NamedTemporaryFile() as pem:
        pem.write(base64.b64decode(user["client-certificate-data"]))
        pem.write(base64.b64decode(user["client-key-data"]))
        pem.flush()
        context.load_cert_chain(pem.name)
    return cluster["server"], context


@attrs.frozen
class Cluster:
    """The cluster of this name in this home; it need not exist yet."""

    home: Path
    name: str
    prefix: tuple[str, ...] = ()
    """What comes before the command: see `tests.ordinary`."""

    @property
    def layout(self) -> Layout:
        return Layout((self.home / self.name).resolve())

    @property
    def environment(self) -> dict[str, str]:
        return {**os.environ, "K8SLITE_HOME": str(self.home)}

    def popen(self, *arguments: str) -> subprocess.Popen[str]:
        if arguments[0] == "up" and "--port" not in arguments and not self.layout.exists():
            # A port that nobody else on the machine takes while this cluster is stopped.
            arguments = (*arguments, "--port", str(free_port()))
        end = arguments.index("--") if "--" in arguments else len(arguments)
        named = (*arguments[:end], "--name", self.name, *arguments[end:])
        return subprocess.Popen(
            [*self.prefix, sys.executable, "-m", "k8slite.cli.main", *named],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, *arguments: str) -> tuple[int, str]:
        """Run a command; returns the exit code and the combined output."""
        with self.popen(*arguments) as process:
            output, _ = process.communicate(timeout=180)
        return process.returncode, output

    def must(self, *arguments: str) -> str:
        code, output = self.run(*arguments)
        assert code == 0, output + self.logs()
        return output

    def logs(self) -> str:
        """The last lines of every log, for failure messages."""
        words = ""
        for path in sorted(self.layout.logs.glob("*.log")) if self.layout.logs.is_dir() else []:
            lines = path.read_text(errors="replace").splitlines()[-5:]
            words += f"\n--- {path.name}\n" + "\n".join(lines)
        return words

    def status(self) -> dict[str, Any]:
        """The output of `k8slite status -o json`, without starting a process."""
        return control.ask(self.layout.socket, {"op": "status"})

    def row(self, component: str) -> dict[str, Any]:
        found: dict[str, Any] = self.status()["components"][component]
        return found

    def all_run(self) -> bool:
        return all(row["state"] == "running" for row in self.status()["components"].values())

    def leader(self, role: str) -> str:
        """The replica that reports itself as leader; empty if there is none, or more than one."""
        leaders = [
            name
            for name, row in self.status()["components"].items()
            if row["role"] == role
            and (row["status"].get("leading") or row["status"].get("role") == "leader")
        ]
        return leaders[0] if len(leaders) == 1 else ""

    def revision(self, member: str) -> int:
        """The member's newest revision; 0 if it does not answer."""
        return int(self.row(member)["status"].get("revision", 0)) if member else 0

    def kill_all(self) -> None:
        """Kill all processes at once, as in a power failure."""
        for pid in strays(self.layout):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        assert eventually(lambda: not self.layout.is_running())

    # --- its API, as any program with the kubeconfig sees it ---

    def get(
        self, path: str, body: dict[str, Any] | None = None, *, method: str | None = None
    ) -> dict[str, Any]:
        """GET, or POST if there is a body, or `method`. Raises OSError."""
        found: dict[str, Any] = json.loads(self.text(path, body, method=method))
        return found

    def text(
        self, path: str, body: dict[str, Any] | None = None, *, method: str | None = None
    ) -> str:
        """The undecoded response. Raises OSError."""
        server, context = _server_of(self.layout.kubeconfig.read_text())
        request = urllib.request.Request(
            server + path,
            data=None if body is None else json.dumps(body).encode(),
            headers={"Content-Type": "application/json"},
            method=method,
        )
        try:
            with urllib.request.urlopen(request, context=context, timeout=20) as answer:
                words: bytes = answer.read()
        except urllib.error.HTTPError as error:
            with error:
                error.msg += f": {error.read().decode(errors='replace')}"
            raise
        except http.client.HTTPException as error:
            raise ConnectionError("the answer broke off") from error
        return words.decode()

    def answers(self) -> bool:
        try:
            self.get("/api/v1/namespaces/default")
        except OSError:
            return False
        return True

    def write(self, name: str) -> None:
        """Create a config map of that name. Returns once it is acknowledged. Raises OSError."""
        body = {"metadata": {"name": name}, "data": {"is": name}}
        self.get("/api/v1/namespaces/default/configmaps", body)

    def has(self, name: str) -> bool:
        """Whether the config map exists. Raises OSError if there is no answer."""
        try:
            found = self.get(f"/api/v1/namespaces/default/configmaps/{name}")
        except urllib.error.HTTPError as error:
            if error.code == 404:
                return False
            raise
        return bool(found["data"] == {"is": name})


def failed_items(layout: Layout) -> list[str]:
    """Return the records of bugs that controllers and the scheduler have survived."""
    lines = []
    with contextlib.suppress(OSError):
        for path in layout.logs.glob("*.records"):
            lines += path.read_text(errors="replace").splitlines()
    return [line for line in lines if '"itemFailed"' in line]


@contextmanager
def cluster(home: Path, name: str, prefix: tuple[str, ...] = ()) -> Iterator[Cluster]:
    """A cluster to work with. Everything created under its name is removed afterwards."""
    made = Cluster(home, name, prefix)
    try:
        yield made
    finally:
        layout = made.layout
        failed = failed_items(layout)
        if layout.is_ours():
            made.run("down")
        left = leftovers(name, layout)
        for pid in strays(layout):
            os.kill(pid, signal.SIGKILL)
        assert not left
        assert not layout.root.exists()
        assert not failed, failed[0]


def json_in(output: str) -> Any:
    """Parse the JSON in a command's combined output, which has messages before and after it."""
    return json.JSONDecoder().raw_decode(output, output.index("\n{") + 1)[0]
