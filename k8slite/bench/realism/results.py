"""Summarizes what the clients of an experiment saw, and puts control planes side by side (pure)."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping
from itertools import zip_longest
from typing import Any, Final

from k8slite.bench.realism.experiments import EXPERIMENTS
from raftkv.base.cli.table import format_table

ERRORS: Final = {
    "etcdserver: request timed out": "etcd timeout",
    "client timeout": "client timeout",
    "rpc error": "etcd connection lost",
    "client connection lost": "HTTP/2 ping failed",
    "refused": "refused",
    "no route": "no route",
    "reset": "closed",
    "eof": "closed",
    "closed": "closed",
    "the store": "store unavailable",
    "forbidden": "forbidden",
}
"""The kind of an error, by the first of these texts that its message contains."""


def kind_of(error: str) -> str:
    return next((kind for text, kind in ERRORS.items() if text in error.lower()), error[:40])


def summarize(output: str) -> dict[str, Any]:
    """Summarize the lines of `witness.py`. Raises ValueError if they contain no request."""
    lines = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    requests = [each for each in lines if each["kind"] == "request"]
    if not requests:
        raise ValueError("the clients reported no request")
    failed = [each for each in requests if each["error"]]
    # A request that hangs is part of the outage, even if it succeeds in the end.
    bad = [each for each in requests if each["error"] or each["seconds"] > 2]
    first = min((each["began"] for each in bad), default=0.0)
    last = max((each["began"] + each["seconds"] for each in bad), default=0.0)
    return {
        "requests": len(requests),
        "errors": dict(Counter(kind_of(each["error"]) for each in failed).most_common()),
        "leases_lost": len(lines) - len(requests),
        "outage_seconds": round(last - first, 1),
    }


def disagreements(planes: Mapping[str, Mapping[str, Any]]) -> list[str]:
    """List the experiments whose realistic and upstream verdicts differ."""
    ours = planes.get("realistic", {})
    theirs = planes.get("upstream", {})
    return [n for n in ours if n in theirs and ours[n]["verdict"] != theirs[n]["verdict"]]


def _cell(result: Mapping[str, Any]) -> list[str]:
    errors = [f"{count} {kind}" for kind, count in result["errors"].items()]
    lost = [f"Leases lost: {result['leases_lost']}"] if result["leases_lost"] else []
    return [f"{result['verdict'].upper()}, outage {result['outage_seconds']:.0f} s", *errors, *lost]


def show(results: Mapping[str, Any]) -> str:
    planes = results["results"]
    rows: list[tuple[str, ...]] = []
    for name in EXPERIMENTS:
        cells = [_cell(each[name]) if name in each else [] for each in planes.values()]
        if any(cells):
            rows += zip_longest([name], *cells, fillvalue="")
    text = format_table(["EXPERIMENT", *map(str.upper, planes)], rows)
    if results["upstream"]:
        text += f"\nUpstream is {results['upstream']}.\n"
    if different := disagreements(planes):
        text += f"The realistic and upstream verdicts differ in: {', '.join(different)}.\n"
    return text
