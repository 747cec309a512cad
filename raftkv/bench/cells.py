"""Measures one cell of a benchmark: a store under the load of a number of clients.

Owns the processes of the load. Reads the members' resource use before and after it.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from statistics import fmean, median
from typing import Any

import attrs
import trio

from raftkv.base.version import VERSION
from raftkv.bench.children import open_child
from raftkv.bench.latency import merged, quantiles_ms, sample_count, supported_quantiles_ms
from raftkv.bench.load.closed_loop import WARM_UP_SECONDS
from raftkv.bench.load.sources import KEY_BYTES, count_of, key_of
from raftkv.bench.processes import START_SECONDS, BenchFailed, Running
from raftkv.bench.stores.clients import Stored, open_cluster_client
from raftkv.bench.stores.failovers import killed
from raftkv.bench.stores.survey import Answer, read_members, survey
from raftkv.bench.stores.table import leader_of

ATTEMPTS = 3
POSITIVE: Any = attrs.validators.gt(0)


@attrs.frozen
class LoadOptions:
    """The settings of a load.

    `everywhere` spreads gRPC requests over all live members instead of only the leader (native
    clients always use the leader). `processes` is the number of load processes, for when one cannot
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
    elections: int | None = 0
    """The unplanned elections during all attempts. None if no member would tell its term."""
    leader: str = ""
    round_trip_ms: float = 0.0
    """The round trip from the load to the leader."""
    unloaded_ms: float = 0.0
    """The latency of a lone request, which caps the throughput of a fixed number of clients."""
    load_busy_share: float = 0.0
    """The share of the time in which the busiest load process used a CPU or waited for one."""
    relay_busy_share: float = 0.0
    """The share of the time in which this process, which runs the relays, used a CPU."""
    version: str = ""


async def load(running: Running, clients: int, options: LoadOptions) -> Cell:
    """Run the load. Raises BenchFailed on any failure, including a lost acknowledged put.

    An attempt in which a request fails, or none is answered, is repeated and counted.
    """
    queue = run_queue()
    surveys = []
    versions = Counter[str]()
    if options.kill_leader:
        versions.update({k.decode(): v.version for k, v in (await _copies(running))[0].items()})
    for attempt in range(1, ATTEMPTS + 1):
        with trio.fail_after(START_SECONDS):
            leader = await leader_of(running)
        surveys.append(await survey(running))
        # `leader_of` accepts any member of an existing etcd, whose leader may not be listed.
        led = next((n for n, answer in surveys[-1].items() if answer.status.is_leader), None)
        leader = leader if running.is_ours or led is None else led
        before = await running.usage()
        began = time.monotonic()
        own_before = time.process_time()
        async with contextlib.AsyncExitStack() as restarts:
            killed_at, summaries = await _generate(running, leader, clients, options, restarts)
            after = await running.usage()
            seconds = time.monotonic() - began
            own_seconds = time.process_time() - own_before
        if options.kill_leader:
            versions.update(summaries[0]["sent"])
        if not (problem := _problem(summaries, options)):
            break
        if attempt == ATTEMPTS:
            where = ", ".join(running.endpoints)
            raise BenchFailed(f"requests to {running.store} at {where} failed: {problem}")
    asked = max(sum(each["requests_in_all"] for each in summaries), 1)
    spent = [end.since(begin) for begin, end in zip(before, after, strict=True)]
    cpu_us = [round(1e6 * each.cpu_seconds / asked, 1) for each in spent]
    elections = _elections(surveys[0], await survey(running), planned=int(options.kill_leader))
    if options.kill_leader:
        await check_nothing_lost(running, summaries[0]["acknowledged"], versions)
    return Cell(
        running.store,
        len(running.endpoints),
        clients,
        options,
        sum(each["requests"] for each in summaries),
        merged(each["histogram_us"] for each in summaries),
        cpu_us,
        [round(each.memory_bytes / 1e6, 1) for each in after],
        queue,
        attempt - 1,
        gap(summaries[0]["pauses"], killed_at) if options.kill_leader else None,
        cpu_us[leader] if cpu_us else 0.0,
        spent[leader].written_bytes / asked if spent else 0.0,
        sum(each.waited_seconds for each in spent) / seconds / len(running.endpoints),
        elections=elections,
        leader="" if led is None else running.name_of(led),
        round_trip_ms=0.0 if led is None else surveys[-1][led].round_trip_ms,
        unloaded_ms=1000 * min(each["unloaded_seconds"] for each in summaries),
        load_busy_share=max(each["busy_share"] for each in summaries),
        relay_busy_share=own_seconds / seconds,
        version=version_of(running, surveys[-1]),
    )


def version_of(running: Running, answers: Mapping[int, Answer]) -> str:
    """Name the release of the members, or all releases if they differ."""
    if running.is_ours and running.store != "etcd":
        return VERSION  # Through etcd's API, raftkv reports the version of etcd that it follows.
    return "/".join(sorted({answer.status.version for answer in answers.values()} - {""}))


def identity(store: str, version: str, everywhere: bool) -> dict[str, str]:
    """Say what was measured and how, for a row of results."""
    protocol = "raftkv" if store == "raftkv" else "etcd"
    target = "all" if everywhere and protocol == "etcd" else "leader"
    return {"version": version, "protocol": protocol, "target": target}


def _problem(summaries: Sequence[dict[str, Any]], options: LoadOptions) -> str:
    """Say why an attempt is unusable, or return an empty string."""
    errors: list[str] = [error for each in summaries for error in each["errors"]]
    if not any(each["requests"] for each in summaries):
        errors.append(f"no request was answered within {options.seconds:g} s; raise --seconds")
    elif not quantiles_ms(merged(each["histogram_us"] for each in summaries))["p50_ms"]:
        errors.append(f"no request was due within {options.seconds:g} s; raise --seconds")
    return errors[0] if errors else ""


def _elections(before: dict[int, Answer], after: dict[int, Answer], planned: int) -> int | None:
    """Count the unplanned elections between two surveys. Each election starts a new term."""
    if not (before and after):
        return None
    first, last = (max(each.status.term for each in found.values()) for found in (before, after))
    return max(last - first - planned, 0)


def circumstances(cells: Sequence[Cell]) -> dict[str, Any]:
    """Collect what a reader needs to judge the figures of these loads. See `report.caveats`."""
    elections = [cell.elections for cell in cells if cell.elections is not None]
    trips = [cell.round_trip_ms for cell in cells if cell.round_trip_ms]
    unloaded = [cell.unloaded_ms for cell in cells if cell.unloaded_ms]
    busy = [cell.load_busy_share for cell in cells if cell.clients == cells[-1].clients]
    return {
        "clients": cells[-1].clients,
        "elections": sum(elections) if elections else None,
        "repeated": sum(cell.repeated for cell in cells),
        "leaders": sorted({cell.leader for cell in cells if cell.leader}),
        "round_trip_ms": round(median(trips), 2) if trips else None,
        "unloaded_ms": round(median(unloaded), 2) if unloaded else None,
        "load_busy_share": round(median(busy), 2),
        "relay_busy_share": round(max(cell.relay_busy_share for cell in cells), 2),
    }


def figures(cells: Sequence[Cell]) -> dict[str, Any]:
    """Combine the rounds of one cell.

    The rate, the p50 latency and the failover gap are medians of the rounds, like the ratios that
    are made from them. Higher percentiles are pooled, CPU time is the mean, and memory the maximum.
    A percentile is None if there are too few samples for it.
    """
    first = cells[0]
    rounds = len(cells)
    requests = sum(cell.requests for cell in cells)
    seconds = first.options.seconds * rounds
    by_member = [sum(each) / rounds for each in zip(*(cell.cpu_us for cell in cells), strict=True)]
    memory = [max(each) for each in zip(*(cell.memory_mb for cell in cells), strict=True)]
    pooled = merged(cell.histogram_us for cell in cells)
    gaps = sorted(round(1000 * cell.gap_seconds) for cell in cells if cell.gap_seconds is not None)
    rates = [round(cell.requests / first.options.seconds, 1) for cell in cells]
    by_round = _by_round(cells)
    quantiles = supported_quantiles_ms(pooled)
    if None not in by_round["p50_ms_by_round"]:
        quantiles["p50_ms"] = round(median(by_round["p50_ms_by_round"]), 3)
    return {
        "store": first.store,
        **identity(first.store, first.version, first.options.everywhere),
        "members": first.members,
        "clients": first.clients,
        "op": first.options.op,
        "value_bytes": first.options.value_bytes,
        "rate": first.options.rate,
        "reads_percent": round(100 * first.options.reads),
        "seconds": seconds,
        "requests": requests,
        "per_second": round(median(rates), 1),
        "samples": sample_count(pooled),
        **quantiles,
        "cpu_us": round(sum(by_member), 1),
        "cpu_us_by_member": [round(each, 1) for each in by_member],
        "memory_mb": max(memory, default=0.0),
        "memory_mb_by_member": memory,
        "per_second_by_round": rates,
        **by_round,
        "run_queue": max(cell.run_queue for cell in cells),
        "waiting_share": round(fmean(cell.waiting_share for cell in cells), 3),
        **circumstances(cells),
        **({"gap_ms": gaps[len(gaps) // 2], "gaps_ms": gaps, "lost": 0} if gaps else {}),
    }


def _by_round(cells: Sequence[Cell]) -> dict[str, Any]:
    """Collect the per-round values of each figure, and the leader's costs."""
    quantiles = [supported_quantiles_ms(cell.histogram_us) for cell in cells]
    found: dict[str, Any] = {
        f"{name}_by_round": [each[name] for each in quantiles] for name in quantiles[0]
    }
    found["samples_by_round"] = [sample_count(cell.histogram_us) for cell in cells]
    if cells[0].gap_seconds is not None:
        found["gap_ms_by_round"] = [round(1000 * (cell.gap_seconds or 0)) for cell in cells]
    if cells[0].cpu_us:
        found["cpu_us_by_round"] = [round(sum(cell.cpu_us), 1) for cell in cells]
        found["memory_mb_by_round"] = [max(cell.memory_mb) for cell in cells]
    if cells[0].cpu_us and not cells[0].options.kill_leader:
        for name in ("leader_cpu_us", "leader_bytes"):
            rounds = found[f"{name}_by_round"] = [round(getattr(cell, name), 1) for cell in cells]
            found[name] = round(fmean(rounds), 1)
    return found


async def _generate(
    running: Running,
    leader: int,
    clients: int,
    options: LoadOptions,
    restarts: contextlib.AsyncExitStack,
) -> tuple[float, list[dict[str, Any]]]:
    """Run the load processes. Returns when the leader was killed, and their summaries."""
    first = (leader + options.skip) % len(running.endpoints)
    routes = running.routes or running.endpoints
    in_turn = sorted(running.alive, key=lambda member: (member - first) % len(routes))
    endpoints = watched = [routes[member] for member in in_turn]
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
            killed_at = await _kill_leader(running, restarts)
        summaries = [await child.said() for child in children]
    return killed_at, summaries


async def _kill_leader(running: Running, restarts: contextlib.AsyncExitStack) -> float:
    """Kill the leader until `restarts` is left, after which its data can be checked too."""
    leader = await leader_of(running)
    killed_at = time.monotonic() + running.action_delay(leader)
    await restarts.enter_async_context(killed(running, leader))
    return killed_at


def gap(pauses: Sequence[tuple[float, float]], killed_at: float) -> float:
    """Time from the kill to the end of the longest pause after it. Raises BenchFailed."""
    after = [(to - begin, to) for begin, to in pauses if to > killed_at]
    if not after:
        raise BenchFailed("nothing was acknowledged after the leader was killed: measure longer")
    return max(after)[1] - killed_at


async def check_nothing_lost(
    running: Running, acknowledged: dict[str, int], versions: Mapping[str, int] | None = None
) -> None:
    """Check every member for lost and duplicated puts. Raises BenchFailed.

    Each key's counter must be at least the last acknowledged one. `versions` has the highest
    version that each key can have if no put was applied twice.
    """
    for member, copy in enumerate(await _copies(running)):
        where = f"on {running.name_of(member)}"
        for key, count in acknowledged.items():
            stored = copy.get(key.encode())
            if stored is None or count_of(stored.value) < count:
                found = "is not there" if stored is None else f"is {count_of(stored.value)}"
                raise BenchFailed(f"{running.store} LOST put {count} of {key}: it {found} {where}")
        for key, most in (versions or {}).items():
            if (stored := copy.get(key.encode())) and stored.version > most:
                raise BenchFailed(
                    f"{running.store} DUPLICATED a put of {key}: it has version {stored.version} "
                    f"{where}, but at most {most} is possible"
                )


async def _copies(running: Running) -> list[dict[bytes, Stored]]:
    async with open_cluster_client(running) as client:
        return await read_members(running, client, key_of(0)[:6])


def run_queue() -> float:
    """Return the one-minute load average, which reveals other work on the machine."""
    return round(os.getloadavg()[0], 2)
