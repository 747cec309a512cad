"""Network statistics of pods, from the interface counters of the node's ends of their links."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

from k8slite.api.meta import Obj


class Traffic(NamedTuple):
    """A pod's network counters, received and sent from the pod's point of view."""

    rx_bytes: int
    rx_packets: int
    rx_errors: int
    rx_dropped: int
    tx_bytes: int
    tx_packets: int
    tx_errors: int
    tx_dropped: int

    @property
    def seen_from_the_other_end(self) -> Traffic:
        return Traffic(*self[4:], *self[:4])


def parse_counters(text: str) -> dict[str, Traffic]:
    """Return the counters in /proc/net/dev, by interface name. Pure."""
    found = {}
    for line in text.splitlines()[2:]:
        name, _, rest = line.partition(":")
        numbers = [int(word) for word in rest.split()]
        found[name.strip()] = Traffic(*numbers[:4], *numbers[8:12])
    return found


def traffic_of(pods: Iterable[Obj], link_of: Callable[[str], str]) -> dict[str, Traffic]:
    """Return the traffic by pod uid.

    `link_of` returns the interface for a pod's uid; pods without one are omitted.
    """
    links = {pod["metadata"]["uid"]: link_of(pod["metadata"]["uid"]) for pod in pods}
    counters: dict[str, Traffic] = {}
    if any(links.values()):
        with contextlib.suppress(OSError, ValueError, TypeError):
            counters = parse_counters(Path("/proc/thread-self/net/dev").read_text())
    return {
        uid: counters[link].seen_from_the_other_end
        for uid, link in links.items()
        if link in counters
    }
