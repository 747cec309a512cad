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

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Literal

import attrs

from k8slite.cluster.launcher import start, stop
from k8slite.testing.base.cluster import Cluster
from k8slite.testing.base.options import plan_cluster

__all__ = ["ProcessCluster", "open_processes"]


@attrs.frozen
class ProcessCluster(Cluster):
    """A running cluster. Targets are those of `k8slite chaos`: `raft-leader`, `scheduler-leader`,
    `apiserver-2`, `node-1`..."""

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

    def _chaos(self, operation: str, target: str, **more: Any) -> list[str]:
        done = self._ask({"op": operation, "target": target, **more})["done"]
        return [each["component"] for each in done]


@contextmanager
def open_processes(
    *, name: str = "", fast: bool = True, **options: Any
) -> Iterator[ProcessCluster]:
    """Start a cluster and wait until it is ready.

    The options and their defaults are those of `k8slite up`: `control_planes=1` for
    --control-planes 1. `name`: by default a unique one. `fast`: short leases and node timeouts.
    Raises InvalidSpec, and CannotStart with the message of `up` and the ends of all logs.
    """
    if options.get("api_only"):
        options |= {"nodes": 0, "runtime": "fake"}
    layout, spec = plan_cluster(name, {**options, "fast": fast})
    cluster = ProcessCluster(spec.name, spec, layout)
    started = start.start(spec.name, layout, spec)
    try:
        try:
            started.wait_ready()
        except start.CannotStart as error:
            raise start.CannotStart(f"{error}\n{cluster.logs()}") from error
        yield cluster
    finally:
        cluster.close()
        if cluster.is_kept and layout.is_running():
            started.detach()
        else:
            started.stop()
            if layout.is_ours():
                stop.delete(spec.name, layout)
