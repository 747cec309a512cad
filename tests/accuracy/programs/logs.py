"""Reads what the programs logged. Nothing here comes from k8slite.

Each pod appends to POD.log. A driver's line is a Unix time and one of these words:

    started     the process started
    renewed     a request that acquires or renews the Lease succeeded
    released    a request that clears the Lease's holder succeeded
    working     the process is about to send an API write as the leader
    lost        the process exits because it has lost the leadership

Argo CD's own JSON lines are translated into the same words.
"""

import json
from datetime import datetime
from typing import NamedTuple

ARGOCD_MESSAGES = {
    "argocd applicationset controller is starting": "started",
    "successfully acquired lease": "renewed",
    "successfully renewed lease": "renewed",
    "generated 1 applications": "working",
    "problem running manager": "lost",
}


class Event(NamedTuple):
    t: float
    pod: str
    kind: str


def _events_in(line, pod):
    if line.startswith("{") and line.endswith("}"):
        entry = json.loads(line)
        for message, kind in ARGOCD_MESSAGES.items():
            if message in entry["msg"].lower():
                yield Event(datetime.fromisoformat(entry["time"]).timestamp(), pod, kind)
    elif line[:1].isdigit() and len(words := line.split()) == 2:
        yield Event(float(words[0]), pod, words[1])


def read_events(directory):
    return sorted(
        event
        for path in directory.glob("*.log")
        for line in path.read_text().splitlines()
        for event in _events_in(line, path.stem)
    )
