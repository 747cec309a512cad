"""A way in which a cluster treated the user's software more kindly than Kubernetes would. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from attrs import frozen


@frozen
class Leniency:
    """A shortened timeout or a protection that affected a run."""

    kind: str
    """`timeouts`, `failover`, `volume` or `backOff`."""
    text: str
    """It names no pod and no time of the run, so that many runs can share one sentence."""
    timeouts: tuple[tuple[str, float, float], ...] = ()
    """As in `ClusterSettings`."""

    def to_json(self) -> dict[str, Any]:
        keys = ("name", "seconds", "kubernetes")
        timeouts = [dict(zip(keys, each, strict=True)) for each in self.timeouts]
        return {"kind": self.kind, "text": self.text, "timeouts": timeouts}


def leniency_caveat(leniencies: Iterable[Leniency]) -> str:
    """Combine the leniencies of any number of runs into one sentence, or "" if there are none."""
    listed = ", and ".join(dict.fromkeys(each.text for each in leniencies))
    return listed and f"{listed}: use --realistic to test without this help"
