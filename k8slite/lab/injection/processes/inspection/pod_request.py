"""The request to the inspector. Unlike `requests.py`, no cluster loads it until it is tested."""

from __future__ import annotations

import attrs

from k8slite.cluster.control_socket.messages import Json, Request
from k8slite.lab.base.sighting import Sighting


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
    contains: str = ""
    """A text that must not be cut off when a long output is shortened."""
    counts_connections: bool = True
    """Whether to count the connections with unacknowledged data, which is costly under traffic."""
