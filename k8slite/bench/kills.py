"""Kills the store's leader again and again under writes to the API, and counts what went wrong.

Each writer appends a unique mark to its own ConfigMap by a JSON patch, and never repeats a request.
So the final objects show every write that was lost or applied twice.
"""

from __future__ import annotations

import argparse
import http.client
import itertools
import json
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from k8slite.bench.clusters import Api, open_cluster
from raftkv.bench.command import conclude, table

__all__ = ["add_arguments", "run"]

PATH = "/api/v1/namespaces/default/configmaps"
JSON_PATCH = "application/json-patch+json"
WRITERS = 20
MARKS_PER_OBJECT = 10
"""Then a writer creates the next object, since a write costs more as its object grows."""


class Written(NamedTuple):
    acknowledged: list[str]
    errors: list[str]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--kills", type=int, default=30, help="kills of the leader (default: 30)")
    parser.add_argument("--rate", type=float, default=200, help="writes a second (default: 200)")
    parser.add_argument(
        "-o", "--output", choices=("table", "json"), default="table", help="default: table"
    )


def run(arguments: argparse.Namespace) -> int:
    """Returns 1 if any write failed, was lost or was doubled."""

    async def measured() -> dict[str, Any]:
        return measure(arguments.kills, arguments.rate)

    def verdict(found: dict[str, Any]) -> int:
        return int(any(found[count] for count in ("errors", "lost", "doubled")))

    return conclude("kills", measured, _show, arguments.output, verdict)


def _show(found: dict[str, Any]) -> str:
    fields = ("kills", "writes", "per_second", "errors", "lost", "doubled")
    counts = table({field.upper().replace("_", " "): field for field in fields}, [found])
    return counts + "".join(f"{error}\n" for error in found["first_errors"])


def measure(kills: int, rate: float) -> dict[str, Any]:
    """Raises BenchFailed."""
    stop = threading.Event()
    with open_cluster("kills", control_planes=3) as cluster, ThreadPoolExecutor(WRITERS) as pool:
        assert cluster.k8slite is not None
        names = [f"writer-{number}" for number in range(WRITERS)]
        began, interval = time.monotonic(), WRITERS / max(rate, 1)
        writers = [pool.submit(_write, cluster.api, name, interval, stop) for name in names]
        try:
            for _ in range(kills):
                cluster.k8slite("wait")
                cluster.k8slite("chaos", "kill", "raft-leader", "--for", "1s")
                time.sleep(1)
        finally:
            stop.set()
        written = [writer.result() for writer in writers]
        seconds = time.monotonic() - began
        items = cluster.api.one("GET", PATH)["items"]
    stored = Counter(mark for item in items for mark in item["metadata"].get("finalizers", ()))
    acknowledged = [mark for each in written for mark in each.acknowledged]
    errors = [error for each in written for error in each.errors]
    faults = {
        "errors": len(errors),
        "lost": sum(mark not in stored for mark in acknowledged),
        "doubled": sum(count > 1 for count in stored.values()),
    }
    done = {"kills": kills, "writes": len(acknowledged)}
    reached = round(len(acknowledged) / seconds)
    return {**done, "per_second": reached, **faults, "first_errors": errors[:3]}


def _write(api: Api, name: str, interval: float, stop: threading.Event) -> Written:
    """Write on a fixed schedule, catching up after a delay."""
    written, began, connection = Written([], []), time.monotonic(), api.connect()
    for number in itertools.count():
        if stop.wait(max(0, began + number * interval - time.monotonic())):
            break
        mark = f"example.com/{name}-{number}"
        own, request = f"{name}-{number // MARKS_PER_OBJECT}", connection.request
        try:
            if number % MARKS_PER_OBJECT:
                patch = [{"op": "add", "path": "/metadata/finalizers/-", "value": mark}]
                request("PATCH", f"{PATH}/{own}", json.dumps(patch), {"Content-Type": JSON_PATCH})
            else:
                new = {"metadata": {"name": own, "finalizers": [mark]}}
                request("POST", PATH, json.dumps(new), {"Content-Type": "application/json"})
            answer = connection.getresponse()
            body = answer.read()
        except (OSError, http.client.HTTPException) as error:
            written.errors.append(repr(error))
            connection.close()
            continue
        if answer.status in (http.HTTPStatus.OK, http.HTTPStatus.CREATED):
            written.acknowledged.append(mark)
        else:
            written.errors.append(f"{answer.status} {body[:200]!r}")
    connection.close()
    return written
