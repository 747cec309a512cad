"""Tracks how far Kubernetes has got in reacting to a fault, so that a step can wait for that."""

from __future__ import annotations

from k8slite.lab.journal import FaultEnded, FaultStarted, Readiness, Record
from k8slite.lab.journal.service_records import ContainerKilled, ContainerRestarted, PodTerminating


class Disruptions:
    """A journal listener. Each question returns its answer, and what is still missing."""

    def __init__(self) -> None:
        self._ready: dict[str, Readiness] = {}
        self._hit: dict[int, set[str]] = {}
        """By active fault, the pods that were ready when it hit them or their nodes."""
        self._restarts: dict[tuple[str, str], float] = {}
        self._kills: dict[tuple[str, str], float] = {}

    def saw_record(self, record: Record) -> None:
        if isinstance(record, Readiness) and record.kind == "pod":
            self._ready.pop(record.name, None)
            if record.state == "ready":
                self._ready[record.name] = record
        elif isinstance(record, FaultStarted):
            pods = self._ready.values()
            self._hit[record.id] = {pod.name for pod in pods if {pod.name, pod.place} & record.aims}
        elif isinstance(record, FaultEnded):
            self._hit.pop(record.id, None)
        elif isinstance(record, ContainerKilled):
            self._kills[record.pod, record.container] = record.t
        elif isinstance(record, ContainerRestarted):
            self._restarts[record.pod, record.container] = record.t
        elif isinstance(record, PodTerminating):  # its containers will not restart
            self._kills = {key: t for key, t in self._kills.items() if key[0] != record.pod}

    def are_noticed(self) -> tuple[bool, str]:
        """Whether Kubernetes has taken all pods that the active faults hit out of Services."""
        hit = set().union(*self._hit.values())
        if not hit:
            return False, "no active fault has hit a pod that was ready"
        ready = sorted(hit & self._ready.keys())
        return not ready, f"{ready[0]} is still ready" if ready else ""

    def are_restarted(self) -> tuple[bool, str]:
        """Whether each container that a kubelet has begun to kill has started again."""
        for (pod, container), t in self._kills.items():
            if self._restarts.get((pod, container), 0.0) < t:
                return False, f"the container {container} of {pod} has not restarted"
        return True, ""
