"""Reads what the programs logged. Nothing here comes from k8slite.

Each pod appends to POD.log. A driver's line is a Unix time and one of these words:

    started     the process started
    asked       the process is about to read the Lease (only in the driver for Node.js)
    renewed     a request that acquires or renews the Lease succeeded
    released    a request that clears the Lease's holder succeeded
    working     the process is about to send an API write as the leader
    lost        the process exits because it has lost the leadership

Argo CD's own JSON lines are translated into the same words.
"""

import itertools
import json
import math
from datetime import datetime
from typing import NamedTuple

ARGOCD_MESSAGES = {
    "argocd applicationset controller is starting": "started",
    "successfully acquired lease": "renewed",
    "apps from generator": "working",
    "failed to renew lease": "lost",
}
ARGOCD_PATIENCE_SECONDS = 12
"""client-go reports a loss one retry period and one renew deadline after its last renewal."""


class Event(NamedTuple):
    t: float
    pod: str
    kind: str


def _driver_events(lines, pod):
    return [Event(float(t), pod, kind) for t, kind in map(str.split, lines)]


def _argocd_events(lines, pod):
    entries = (json.loads(line) for line in lines if line.startswith("{") and line.endswith("}"))
    events = [
        Event(datetime.fromisoformat(entry["time"]).timestamp(), pod, kind)
        for entry in entries
        for message, kind in ARGOCD_MESSAGES.items()
        if message in entry["msg"].lower()
    ]
    return [*events, *_implied_renewals(events)]


def _implied_renewals(events):
    """Argo CD logs no renewals. They succeeded from an acquisition until shortly before a loss."""
    until = 0.0
    for index, event in enumerate(events):
        if event.kind == "started":
            until = 0.0
        elif event.kind == "renewed":
            losses = (later.t for later in events[index:] if later.kind == "lost")
            until = next(losses, math.inf) - ARGOCD_PATIENCE_SECONDS
        elif event.t < until:
            yield event._replace(kind="renewed")


def read_events(directory, is_argocd):
    read = _argocd_events if is_argocd else _driver_events
    logs = (read(path.read_text().splitlines(), path.stem) for path in directory.glob("*.log"))
    return sorted(itertools.chain(*logs), key=lambda event: event.t)
