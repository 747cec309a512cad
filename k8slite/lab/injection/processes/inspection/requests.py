"""The requests with which a chaos test observes pods."""

from __future__ import annotations

from pathlib import Path

import attrs

from k8slite.cluster.layout import Layout
from k8slite.cluster.messages import Json, Request
from k8slite.lab.base.sighting import Sighting


def inspector_socket(layout: Layout) -> Path:
    return layout.socket.with_name("pod-inspector.sock")


@attrs.frozen
class Observing:
    unaudited: tuple[str, ...]
    """The API servers that must restart before they audit the writes of pods."""


@attrs.frozen
class ObservePods(Request[Observing]):
    """Audits pods' writes, and optionally runs the inspector, until the connection is closed."""

    op = "observe-pods"
    inspector: bool = False


class ReviewAudit(Request[None]):
    """Tells an API server that the switch file of `cluster/pod_audit.py` may have changed."""

    op = "review-audit"


class RunPodInspector(Request[None]):
    """The job that answers `InspectPod`. It runs until it is killed."""

    op = "pod-inspector"


@attrs.frozen
class InspectPod(Request[Sighting]):
    """Reads the state of a pod. If it runs, also tries one of `http`, `script` and `command`."""

    op = "inspect-pod"
    pod: Json
    """The fields of the Pod that locate its containers."""
    container: str = ""
    http: str = ""
    script: str = ""
    command: tuple[str, ...] = ()
