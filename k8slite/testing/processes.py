"""A cluster of real processes for a test, with real kubectl, clients and faults.

    with open_processes(nodes=1) as cluster:
        config.load_kube_config(str(cluster.kubeconfig))      # or any other client
        cluster.kubectl("apply", "-f", "web.yaml")
        cluster.kill("raft-leader")

The cluster is deleted at the end of the block, also after an error. If the test process itself is
killed, the cluster stops, but its files stay: `k8slite list` shows it and `k8slite down` deletes
it.
"""

from __future__ import annotations

import itertools
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, Literal

import attrs

from k8slite.cluster.host.capabilities import UnsupportedOption, choose
from k8slite.cluster.launcher import start, stop
from k8slite.cluster.layout import Layout, find
from k8slite.cluster.spec import ClusterSpec

__all__ = ["ProcessCluster", "open_processes"]

LOG_LINES: Final = 8

_numbers = itertools.count(1)


@attrs.frozen
class ProcessCluster:
    """A running cluster. Targets are those of `k8slite chaos`: `raft-leader`, `scheduler-leader`,
    `apiserver-2`, `node-1`..."""

    name: str
    spec: ClusterSpec
    layout: Layout

    @property
    def kubeconfig(self) -> Path:
        """The kubeconfig file, with administrator rights (group system:masters)."""
        return self.layout.kubeconfig

    @property
    def environment(self) -> dict[str, str]:
        """The environment for programs that the test starts: ours, with KUBECONFIG."""
        return {**os.environ, "KUBECONFIG": str(self.kubeconfig)}

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        """Run kubectl and return its output.

        Raises subprocess.CalledProcessError, whose `stderr` has the message, and FileNotFoundError
        if there is no kubectl on PATH or beside the Python interpreter.
        """
        beside = str(Path(sys.executable).parent)
        kubectl = shutil.which("kubectl") or shutil.which("kubectl", path=beside)
        if kubectl is None:
            raise FileNotFoundError("kubectl was not found on PATH or beside Python")
        done = subprocess.run(
            [kubectl, *arguments],
            env=self.environment,
            input=stdin,
            capture_output=True,
            text=True,
            check=True,
        )
        return done.stdout

    def status(self) -> dict[str, Any]:
        """The output of `k8slite status -o json`: `components` by name, and more."""
        return self._ask({"op": "status"})

    def kill(
        self, target: str, *, seconds: float | Literal["default"] | None = "default"
    ) -> list[str]:
        """Kill the target (SIGKILL); return the names of the killed components.

        They stay dead for `seconds`, or with None until `resume`. The default is long enough for a
        standby to take over, as on the command line. Raises k8slite.cluster.control.Refused for an
        unknown target.
        """
        if seconds == "default":
            return self._chaos("kill", target)
        return self._chaos("kill", target, seconds=seconds)

    def pause(self, target: str, *, seconds: float | None = None) -> list[str]:
        """Pause the target (SIGSTOP) for `seconds`, or with None until `resume`."""
        return self._chaos("pause", target, seconds=seconds)

    def heal(self) -> None:
        """Undo all faults."""
        self._ask({"op": "heal"})

    def resume(self, target: str) -> list[str]:
        """Continue what is paused, and start what is kept dead."""
        return self._chaos("resume", target)

    def logs(self) -> str:
        """The last lines of all components' logs, for debugging."""
        words = ""
        for path in sorted(self.layout.logs.glob("*.log")):
            lines = path.read_text(errors="replace").splitlines()[-LOG_LINES:]
            words += f"--- {path.name}\n" + "".join(f"{line}\n" for line in lines)
        return words

    def _chaos(self, operation: str, target: str, **more: Any) -> list[str]:
        done = self._ask({"op": operation, "target": target, **more})["done"]
        return [each["component"] for each in done]

    def _ask(self, request: dict[str, Any]) -> dict[str, Any]:
        from k8slite.cluster import control

        return control.ask(self.layout.socket, request)


@contextmanager
def open_processes(
    *,
    name: str = "",
    control_planes: int = 3,
    nodes: int = 2,
    runtime: str = "auto",
    proxy: str = "auto",
    fast: bool = True,
    api_only: bool = False,
) -> Iterator[ProcessCluster]:
    """Start a cluster and wait until it is ready. The options are those of `k8slite up`.

    `name`: by default a unique one. `fast`: short leases and node timeouts. Raises InvalidSpec, and
    CannotStart with the message of `up` and the ends of all logs.
    """
    name = name or f"test-{os.getpid()}-{next(_numbers)}"
    layout = find(name)
    try:
        choice = choose("fake" if api_only else runtime, proxy, layout.root)
    except UnsupportedOption as error:
        raise start.CannotStart(str(error)) from error
    spec = ClusterSpec(
        name=name,
        control_planes=control_planes,
        nodes=0 if api_only else nodes,
        api_only=api_only,
        runtime=choice.runtime,
        proxy=choice.proxy,
        user_namespace=choice.user_namespace,
        fast=fast,
    )
    if layout.exists():
        raise start.CannotStart(
            f"cluster {name!r} exists already; to delete it: k8slite down --name {name}"
        )
    started = start.start(name, layout, spec)
    cluster = ProcessCluster(name, spec, layout)
    try:
        try:
            started.wait_ready()
        except start.CannotStart as error:
            raise start.CannotStart(f"{error}\n{cluster.logs()}") from error
        yield cluster
    finally:
        started.stop()
        if layout.is_ours():
            stop.delete(name, layout)
