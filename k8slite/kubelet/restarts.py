"""Restarts all containers of a pod if the exit of one requires it (`RestartAllContainers`)."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from k8slite.api.helpers.restarts import RESTART_ALL, may_restart_all, rule_of
from k8slite.api.meta import Obj
from k8slite.kubelet.pods import Observed, containers, init_containers
from k8slite.kubelet.runtime.interface import ContainerState
from k8slite.kubelet.runtime.local.records import read_json, write_json

RESTARTING_ALL: Final = "RestartingAllContainers"
"""The reason for which containers wait during such a restart."""


class JointRestarts:
    """When the pod's containers were last restarted together. Kept in a file across restarts."""

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self._since = 0.0
        self._reasons: set[str] = set()
        """The IDs of the containers whose exits caused a restart."""
        stored = None if file is None else read_json(file)
        if stored is not None:
            self._since = stored["since"]
            self._reasons = set(stored["reasons"])

    def since(self, pod: Obj, observed: Observed, now: float) -> float:
        """Return the time of the last whole-pod restart, or 0.0 if there was none.

        Containers created before that time must be replaced. Raises OSError.
        """
        if not may_restart_all(pod["spec"]):
            return 0.0
        reasons = _reasons(pod, observed)
        if not reasons <= self._reasons:
            self._since, self._reasons = now, reasons
            if self._file is not None:
                write_json(self._file, {"since": now, "reasons": sorted(reasons)})
        return self._since


def _reasons(pod: Obj, observed: Observed) -> set[str]:
    known = {each["name"]: each for each in (*init_containers(pod), *containers(pod))}
    return {
        status.id
        for status in observed.containers
        if status.state is ContainerState.EXITED
        and status.name in known
        and rule_of(known[status.name], status.exit_code) == RESTART_ALL
    }
