"""A way in which a cluster treated the user's software more kindly than Kubernetes would. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from attrs import frozen

from k8slite.grammar.fields import duration_text

TIMEOUTS: Final = {
    "node_grace": "node failure detection",
    "toleration": "pod eviction",
    "leader_lease": "scheduler and controller failover",
    "proxy_sync": "Service updates",
}


@frozen
class Leniency:
    """A shortened timeout or a protection that affected a run."""

    kind: str
    """`timeouts`, `failover`, `volume` or `backOff`."""
    text: str
    """It names no pod and no time of the run, so that many runs can share one sentence."""
    timeouts: tuple[tuple[str, float, float], ...] = ()
    """As in `ClusterSettings`, but with the measured time where that was much longer."""

    def to_json(self) -> dict[str, Any]:
        keys = ("name", "seconds", "kubernetes")
        timeouts = [dict(zip(keys, each, strict=True)) for each in self.timeouts]
        return {"kind": self.kind, "text": self.text, "timeouts": timeouts}


def shortened(timeouts: Iterable[tuple[str, float, float]]) -> Leniency:
    """The leniency of these timeouts, as `ClusterSettings` lists them."""
    distinct = tuple(dict.fromkeys(timeouts))
    values: dict[tuple[str, float], list[float]] = {}
    for name, ours, real in distinct:
        values.setdefault((name, real), []).append(ours)
    figures = ", ".join(
        f"{TIMEOUTS.get(name, name)} {_range_text(ours)} instead of {duration_text(real)}"
        for (name, real), ours in values.items()
    )
    return Leniency("timeouts", f"timeouts were shortened ({figures})", distinct)


def _range_text(seconds: list[float]) -> str:
    return " to ".join(map(duration_text, sorted({min(seconds), max(seconds)})))


def leniency_notes(leniencies: Iterable[Leniency]) -> list[str]:
    """List the distinct leniencies of any number of runs. The last says how to avoid them."""
    all_ = list(leniencies)
    merged = shortened(timeout for each in all_ for timeout in each.timeouts)
    notes = list(dict.fromkeys((merged if e.timeouts else e).text for e in all_))
    if notes:
        notes[-1] += ": a realistic cluster, without --fast, gives no such help"
    return notes


def leniency_caveat(leniencies: Iterable[Leniency]) -> str:
    """Combine the leniencies into one sentence, or "" if there are none."""
    return ", and ".join(leniency_notes(leniencies))
