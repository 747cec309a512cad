"""Idempotent requests from the supervisor to the pod fault injector."""

from __future__ import annotations

from typing import Any

import attrs

from k8slite.cluster.control_socket.messages import Request
from k8slite.lab.faults.injection import Evidence


@attrs.frozen
class Prepare(Request[None]):
    """Waits a while until the injector knows the pods. `disks`: see `PodDisks.switch_on`."""

    op = "prepare"
    disks: bool = False


@attrs.frozen
class Begun:
    """The pods that a fault has hit when it began, and remarks for the user."""

    pods: tuple[str, ...]
    notes: tuple[str, ...]


@attrs.frozen
class Begin(Request[Begun]):
    """A request to inject the fault in `step`. `addresses` lists the IPs of non-pod peers."""

    op = "begin"
    id: int
    step: Any
    seed: int
    control_planes: int
    addresses: dict[str, list[str]]


@attrs.frozen
class ReadEvidence(Request[Evidence]):
    """A request for the evidence that a fault has collected so far."""

    op = "evidence"
    id: int


@attrs.frozen
class End(Request[Evidence]):
    """Heals a fault, and returns its final evidence."""

    op = "end"
    id: int


@attrs.frozen
class Strike(Request[Evidence]):
    """Waits until the pods of a fault have reached its point, and hits them there.

    The answer also comes if the fault ends before.
    """

    op = "strike"
    id: int
    seed: int


@attrs.frozen
class CopyVolumes(Request[None]):
    """Copies the volumes of these pods as they are now. See `volume_copies.py`."""

    op = "copy-volumes"
    pods: tuple[str, ...]
    name: str
