"""The requests with which a chaos test observes pods."""

from __future__ import annotations

from pathlib import Path

import attrs

from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.state.layout import Layout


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
    """Tells an API server that the switch file of `cluster/state/pod_audit.py` may have changed."""

    op = "review-audit"


class RunPodInspector(Request[None]):
    """The job that answers `InspectPod`. It runs until it is killed."""

    op = "pod-inspector"
