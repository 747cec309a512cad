"""Measures one cell of a benchmark: a store under the load of a number of clients.

Owns the processes of the load. Reads the members' resource use before and after it.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Sequence
from statistics import fmean
from typing import Any

import attrs
import trio

from raftkv.bench.children import open_child
from raftkv.bench.latency import merged, quantiles_ms
from raftkv.bench.load.closed_loop import WARM_UP_SECONDS
from raftkv.bench.load.sources import KEY_BYTES, count_of, key_of
from raftkv.bench.processes import START_SECONDS, BenchFailed, Running
from raftkv.bench.stores.members import read_all
from raftkv.bench.stores.table import leader_of

__all__ = ["Cell", "LoadOptions", "figures", "load", "run_queue"]

ATTEMPTS = 3
POSITIVE: Any = attrs.validators.gt(0)


@attrs.frozen
class LoadOptions:
    """The settings of a load.

    `everywhere` spreads requests over all etcd members instead of only the leader (raftkv's clients
    always use the leader). `processes` is the number of load processes, for when one cannot
    saturate the store. `kill_leader` sends SIGKILL to the leader halfway through, and works only
    with raftkv.
    """

    op: str = "put"
    seconds: float = attrs.field(default=10.0, validator=POSITIVE)
    connections: int = attrs.field(default=8, validator=POSITIVE)
    value_bytes: int = attrs.field(default=256, validator=POSITIVE)
    keys: int = attrs.field(default=100_000, validator=POSITIVE)
    key_bytes: int = attrs.field(default=KEY_BYTES, validator=POSITIVE)
    everywhere: bool = False
    processes: int = 1
    kill_leader: bool = False
    skip: int = 0
    """With `everywhere`: the first connection goes to this member, counted from the leader."""
    rate: int = 0
    """Requests per second on a schedule, in place of clients that wait for their responses."""
    reads: float = 0.0
    """The share of requests that are gets, whatever `op` is."""
    watchers: int = 0


@attrs.frozen
class Cell:
    """The result of one load.

    `cpu_us` is each member's CPU time per request. `run_queue` is measured before the load.
    """

    store: str
    members: int
    clients: int
    options: LoadOptions
    requests: int
    histogram_us: str
    cpu_us: list[float]
    memory_mb: list[float]
    run_queue: float
    repeated: int
    """How often the load was restarted because the leader changed, as on a busy machine."""
    gap_seconds: float | None
    """Time from killing the leader to the first acknowledged put."""
    leader_cpu_us: float = 0.0
    leader_bytes: float = 0.0
    """What the leader has written to sockets and files, for each request."""
    waiting_share: float = 0.0
    """The share of the time in which an average member waited for a CPU."""


async def load(running: Running, clients: int, options: LoadOptions) -> Cell:
    """Run the load. Raises BenchFailed on any failure, including a lost acknowledged put."""
    queue = run_queue()
    for attempt in range(1, ATTEMPTS + 1):
        with trio.fail_after(START_SECONDS):
            leader = await leader_of(running)
        before, began = await running.usage(), time.monotonic()
        killed_at, summaries = await _generate(running, leader, clients, options)
        after, seconds = await running.usage(), time.monotonic() - began
        errors = [error for each in summaries for error in each["errors"]]
        if not errors:
            break
        if attempt == ATTEMPTS:
            where = ", ".join(running.endpoints)
            raise BenchFailed(f"requests to {running.store} at {where} failed: {errors[0]}")
    asked = max(sum(each["requests_in_all"] for each in summaries), 1)
    spent = [end.since(begin) for begin, end in zip(before, after, strict=True)]
    cpu_us = [round(1e6 * each.cpu_seconds / asked, 1) for each in spent]
    counts = merged(each["histogram_us"] for each in summaries)
    if options.kill_leader:
        await check_nothing_lost(running, summaries[0]["acknowledged"])
    return Cell(
        running.store,
        len(running.endpoints),
        clients,
        options,
        sum(each["requests"] for each in summaries),
        counts,
        cpu_us,
        [round(each.memory_bytes / 1e6, 1) for each in after],
        queue,
        attempt - 1,
        gap(summaries[0]["pauses"], killed_at) if options.kill_leader else None,
        cpu_us[leader] if cpu_us else 0.0,
        spent[leader].written_bytes / asked if spent else 0.0,
        sum(each.waited_seconds for each in spent) / seconds / len(running.endpoints),
    )


def figures(cells: Sequence[Cell]) -> dict[str, Any]:
    """Combine the rounds of one cell.

    Requests and latencies are pooled. CPU time is the mean, memory the maximum, and the failover
    gap the median.
    """
    first, rounds = cells[0], len(cells)
    requests, seconds = sum(cell.requests for cell in cells), first.options.seconds * rounds
    by_member = [sum(each) / rounds for each in zip(*(cell.cpu_us for cell in cells), strict=True)]
    memory = [max(each) for each in zip(*(cell.memory_mb for cell in cells), strict=True)]
    gaps = sorted(round(1000 * cell.gap_seconds) for cell in cells if cell.gap_seconds is not None)
    return {
        "store": first.store,
        "members": first.members,
        "clients": first.clients,
        "op": first.options.op,
        "value_bytes": first.options.value_bytes,
        "rate": first.options.rate,
        "reads_percent": round(100 * first.options.reads),
        "seconds": seconds,
        "requests": requests,
        "per_second": round(requests / seconds, 1),
        **quantiles_ms(merged(cell.histogram_us for cell in cells)),
        "cpu_us": round(sum(by_member), 1),
        "cpu_us_by_member": [round(each, 1) for each in by_member],
        "memory_mb": max(memory, default=0.0),
        "memory_mb_by_member": memory,
        "per_second_by_round": [round(cell.requests * rounds / seconds, 1) for cell in cells],
        **_by_round(cells),
        "run_queue": max(cell.run_queue for cell in cells),
        "waiting_share": round(fmean(cell.waiting_share for cell in cells), 3),
        "repeated": sum(cell.repeated for cell in cells),
        **({"gap_ms": gaps[len(gaps) // 2], "gaps_ms": gaps, "lost": 0} if gaps else {}),
    }


def _by_round(cells: Sequence[Cell]) -> dict[str, Any]:
    """Collect the per-round values of each figure, and the leader's costs."""
    quantiles = [quantiles_ms(cell.histogram_us) for cell in cells]
    found: dict[str, Any] = {
        f"{name}_by_round": [each[name] for each in quantiles] for name in quantiles[0]
    }
    if cells[0].cpu_us:
        found["cpu_us_by_round"] = [round(sum(cell.cpu_us), 1) for cell in cells]
        found["memory_mb_by_round"] = [max(cell.memory_mb) for cell in cells]
    if cells[0].cpu_us and not cells[0].options.kill_leader:
        for name in ("leader_cpu_us", "leader_bytes"):
            rounds = found[f"{name}_by_round"] = [round(getattr(cell, name), 1) for cell in cells]
            found[name] = round(fmean(rounds), 1)
    return found


async def _generate(
    running: Running, leader: int, clients: int, options: LoadOptions
) -> tuple[float, list[dict[str, Any]]]:
    """Run the load processes. Returns when the leader was killed, and their summaries."""
    first = (leader + options.skip) % len(running.endpoints)
    routes = running.routes or running.endpoints
    endpoints = watched = routes[first:] + routes[:first]
    if not options.kill_leader and (running.store == "raftkv" or not options.everywhere):
        endpoints = endpoints[:1]
    processes = 1 if options.kill_leader or options.rate else min(options.processes, clients)
    killed_at = 0.0
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(trio.fail_after(2 * (options.seconds + WARM_UP_SECONDS) + 60))
        children = []
        for number in range(processes):
            share = clients // processes + (number < clients % processes)
            arguments = ["--store", running.store, "--op", options.op, "--seed", str(number)]
            arguments += ["--endpoints", ",".join(endpoints), "--clients", str(share)]
            arguments += ["--seconds", str(options.seconds), "--keys", str(options.keys)]
            arguments += ["--connections", str(max(options.connections // processes, 1))]
            arguments += ["--value-bytes", str(options.value_bytes)]
            arguments += ["--key-bytes", str(options.key_bytes)]
            arguments += ["--rate", str(options.rate), "--reads", str(options.reads)]
            arguments += [
                "--prefix",
                running.prefix,
                *(["--tls", *running.tls] if running.tls else []),
            ]
            for watcher in range(0 if number else options.watchers):
                arguments += ["--watch", watched[watcher % len(watched)]]
            arguments += ["--follow"] if options.kill_leader else []
            arguments += ["--read-token"] if running.token else []
            children.append(
                await stack.enter_async_context(
                    open_child("raftkv.bench.load.closed_loop", arguments)
                )
            )
            if running.token:  # Everybody could read it on a command line.
                await children[-1].send(running.token)
        begun = [(await child.said())["counting_from"] for child in children]
        if options.kill_leader:
            await trio.sleep(begun[0] + options.seconds / 2 - time.monotonic())
            killed_at = await _kill_leader(running)
        summaries = [await child.said() for child in children]
    return killed_at, summaries


async def _kill_leader(running: Running) -> float:
    leader = await leader_of(running)
    killed_at = time.monotonic()
    await running.act(leader, "kill")
    return killed_at


def gap(pauses: Sequence[tuple[float, float]], killed_at: float) -> float:
    """Time from the kill to the end of the longest pause after it. Raises BenchFailed."""
    after = [(to - begin, to) for begin, to in pauses if to > killed_at]
    if not after:
        raise BenchFailed("nothing was acknowledged after the leader was killed: measure longer")
    return max(after)[1] - killed_at


async def check_nothing_lost(running: Running, acknowledged: dict[str, int]) -> None:
    """Check that each key's counter is at least the last acknowledged one. Raises BenchFailed."""
    stored = await read_all(running, key_of(0)[:6])
    for key, count in acknowledged.items():
        value = stored.get(key.encode())
        if value is None or count_of(value) < count:
            found = "is not there" if value is None else f"is {count_of(value)}"
            raise BenchFailed(f"{running.store} LOST put {count} of {key}: it {found}")


def run_queue() -> float:
    """Return the one-minute load average, which reveals other work on the machine."""
    return round(os.getloadavg()[0], 2)
