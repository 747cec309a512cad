"""The message in which the supervisor tells a component its faults."""

from __future__ import annotations

import attrs

from k8slite.cluster.control_socket.messages import Json, Request


@attrs.frozen
class NodeFaults:
    """The faults of one node in a fleet. A link has the arguments of `Shaper.set`, or none."""

    is_dead: bool = False
    is_paused: bool = False
    clock_offset: float = 0.0
    to_api: tuple[float, ...] = ()
    from_api: tuple[float, ...] = ()


@attrs.frozen
class SetFaults(Request[None]):
    """Replaces all faults of a component. `links` is the argument of `FaultyNet.set_links`."""

    op = "faults"
    links: dict[str, Json] = attrs.field(factory=dict)
    disk_full: bool = False
    sync_delay: float = 0.0
    syncs_hang: bool = False
    clock_offset: float = 0.0
    nodes: dict[str, NodeFaults] = attrs.field(factory=dict)
    """For a fleet: the faults of single nodes, by name."""
