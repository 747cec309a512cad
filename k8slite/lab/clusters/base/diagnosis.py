"""Collects cluster diagnostics for a failed test."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator, Sequence
from typing import Final

from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.cluster.layout import Layout, NoSuchCluster
from k8slite.lab.clusters.base.operators import Operator
from k8slite.lab.clusters.base.rest import Rest

__all__ = ["diagnose"]

EVENTS: Final = 25
OUTPUT_LINES: Final = 40
REQUESTS: Final = 20
WARNINGS: Final = 10
LINE_LENGTH: Final = 400
ANSWER_SECONDS: Final = 3.0


def diagnose(layout: Layout, rest: Rest, operators: Sequence[Operator]) -> dict[str, str]:
    """Collect diagnostics by title, even if the API server or the whole cluster is down."""
    parts = {"events": _last(_events(rest), EVENTS)}
    for number, operator in enumerate(operators, 1):
        name = f"operator {number}" if len(operators) > 1 else "operator"
        try:
            output = _last(operator.output().splitlines(), OUTPUT_LINES) or "(no output)"
            requests = _last([str(each) for each in operator.requests()], REQUESTS) or "(none)"
        except OSError as error:
            output = requests = str(error)
        parts[f"{name}: output"] = f"$ {operator.command}\n{output}\n({_state(operator)})"
        parts[f"{name}: last requests, as {operator.user}"] = requests
    parts["warnings of the cluster"] = _last(sorted(_warnings(layout)), WARNINGS)
    return {title: text for title, text in parts.items() if text}


def _last(lines: Sequence[str], count: int) -> str:
    shown = [line if len(line) <= LINE_LENGTH else f"{line[:LINE_LENGTH]}..." for line in lines]
    omitted = [f"({len(lines) - count} earlier lines)"] if len(lines) > count else []
    return "\n".join([*omitted, *shown[-count:]])


def _state(operator: Operator) -> str:
    code = operator.returncode
    if code is None:
        return ", but ".join(filter(None, ("still running", operator.webhook_problem)))
    return f"exit code {code}" if code >= 0 else f"ended by a signal: {signal.strsignal(-code)}"


def _events(rest: Rest) -> list[str]:
    try:
        with rest.limited(ANSWER_SECONDS):
            events: list[Obj] = rest.request("GET", "/api/v1/events")["items"]
    except (ApiError, OSError, NoSuchCluster) as error:
        return [f"(the API server does not answer: {error})"]
    events.sort(key=lambda event: int(event["metadata"]["resourceVersion"]))
    lines = []
    for event in events:
        about = event.get("involvedObject") or {}
        if about.get("kind") == "Node" and event.get("reason") in ("Starting", "RegisteredNode"):
            continue
        time = event.get("lastTimestamp") or event["metadata"]["creationTimestamp"]
        name = "/".join(filter(None, (about.get("kind", "").lower(), about.get("name"))))
        count = f" (x{event['count']})" if (event.get("count") or 1) > 1 else ""
        words = f"{event.get('reason', '')}: {event.get('message', '')}{count}"
        lines.append(f"{time[11:19]} {event.get('type', ''):7} {name} {words}")
    return lines


def _warnings(layout: Layout) -> Iterator[str]:
    for path in layout.logs.glob("*.log"):
        if path.name.endswith("-audit.log"):
            continue
        for line in path.read_bytes().splitlines():
            try:
                record = json.loads(line)
                if record["level"] in ("warning", "error", "critical"):
                    cause = record.get("error", "").strip().rpartition("\n")[2]
                    time = record["time"][11:23]
                    yield f"{time} {path.stem}: {record['message']} {cause}".strip()
            except (ValueError, LookupError, TypeError):
                continue  # output of the interpreter, or a partial line
