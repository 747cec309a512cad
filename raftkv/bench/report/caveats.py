"""Describes the disks and the network of a run, and warns of misleading figures. Pure.

Results of earlier releases lack these fields, and then get neither descriptions nor warnings.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from statistics import median
from typing import Any, Final

from raftkv.base.words import pluralize
from raftkv.bench.latency import samples_needed
from raftkv.bench.report import trust

Row = dict[str, Any]
Loads = Mapping[str, Row]
"""The figures of each load, by a name for the reader."""

WIDTH: Final = 100
BUSY_SHARE_MAX: Final = 0.9
RELAY_SHARE_MAX: Final = 0.7
"""It is lower, because the relays idle while the load starts."""
CEILING_SHARE_MAX: Final = 0.6
"""Above this share of the clients' ceiling, requests hardly queue, so the store is not full."""
ROUND_TRIPS_PER_ELECTION_MIN: Final = 5
NAMED_MAX: Final = 3
NO_DISK: Final = "NO DISK (data in memory)"
SHARED_CPUS: Final = (
    "All members and the load shared this machine's CPUs, which overstates the cost of more "
    "members."
)


def in_memory(results: Row) -> list[Row]:
    """Select the data directories in which an fsync reaches no disk."""
    return [disk for disk in results.get("disks", ()) if disk["in_memory"]]


def measured(results: Row, loads: Loads) -> list[str]:
    """State the fsync times, the round trips, which hosts led, and the other work."""
    said = []
    if avoided := results.get("avoided_directory"):
        said.append(f"The temporary directory is in memory, so the data was kept out of {avoided}.")
    if disks := results.get("disks"):
        said.append(_about_fsync(disks, loads if results.get("fsync", True) else {}))
    if trips := results.get("round_trips"):
        pairs = (f"{each['ms']:.2f} ms {' to '.join(each['hosts'])}" for each in trips)
        said.append(f"Round trips between hosts took {', '.join(pairs)}.")
    # A round trip that took longer than a whole request was timed in a slow moment.
    times = [
        trip
        for each in loads.values()
        if (trip := each.get("round_trip_ms")) and trip <= each["p50_ms"]
    ]
    if times:
        span = " to ".join(dict.fromkeys(f"{each:.2f}" for each in (min(times), max(times))))
        said.append(f"A round trip from the load to the leader took {span} ms.")
    leaders = sorted({name for each in loads.values() for name in each.get("leaders", ())})
    if leaders and (results.get("hosts") or "endpoints" in results):
        said.append(f"The leader was on {_listed(leaders, len(leaders))}.")
    if any(each.get("p99_ms", 0) is None for each in loads.values()):
        said.append(
            f"A p99 needs {samples_needed(99)} samples, so some are left out: raise --seconds."
        )
    return said + trust.measured(results)


def _about_fsync(disks: Sequence[Row], loads: Loads) -> str:
    """State the fsync times, unless a synced write was faster than they allow."""
    writes = [each["p50_ms"] for each in loads.values() if not each.get("reads_percent")]
    if writes and median(disk["fsync_ms"] for disk in disks) > min(writes):
        return "A trial fsync was slower than the measured writes, so the disk's speed varied."
    return f"An fsync took {', '.join(map(_fsync, disks))}."


def _fsync(disk: Row) -> str:
    place = f"on {disk['host']}" if disk["host"] else f"in {disk['directory']}"
    kind = f" ({disk['file_system']})" if disk["file_system"] else ""
    return f"{disk['fsync_ms']:.3g} ms {place}{kind}"


def warnings(results: Row, loads: Loads) -> list[str]:
    """Return a sentence for each reason to distrust the figures."""
    found = [*trust.warnings(results), *_about_testbed(results), *_about_elections(loads)]
    found += _about_samples(loads)
    found += _about_target(results.get("results", ()))
    # When other programs take the CPUs, the benchmark's own parts only seem to be the limit.
    if not trust.is_busy(results):
        found += _about_generator(loads)
        found += _about_relays(loads) if results.get("emulated_round_trip_ms") else ()
    return found


def _about_testbed(results: Row) -> Iterator[str]:
    if disks := in_memory(results):
        places = [":".join(filter(None, (disk["host"], disk["directory"]))) for disk in disks]
        yield (
            f"The data in {_listed(places)} was in memory (such as a tmpfs), or fsync is ignored "
            "there, so these figures leave out the disk. Choose a directory on a disk with "
            f"{'--remote-dir' if disks[0]['host'] else '--dir'}."
        )
    for hosts in results.get("shared_machines", ()):
        yield (
            f"The hosts {_listed(hosts, len(hosts))} are the same machine. Their members share "
            "its CPUs, have no real network between them, and would fail together."
        )
    longest = max((each["ms"] for each in results.get("round_trips", ())), default=0.0)
    longest = max(longest, results.get("emulated_round_trip_ms", 0.0))
    if ROUND_TRIPS_PER_ELECTION_MIN * longest > 1000 * results.get("election_seconds", 1.0):
        yield (
            f"The election timeout is short for a round trip of {longest:.0f} ms. `raftkv plan` "
            "recommends a value for --election-timeout."
        )


def _about_elections(loads: Loads) -> Iterator[str]:
    if names := [name for name, each in loads.items() if each.get("elections")]:
        elections = pluralize(sum(loads[name]["elections"] for name in names), "unplanned election")
        yield f"The members held {elections} with {_listed(names)}."
    if names := [name for name, each in loads.items() if each.get("repeated")]:
        repeated = pluralize(sum(loads[name]["repeated"] for name in names), "load")
        yield (
            f"{repeated} with {_listed(names)} had to be repeated after a leader change or "
            "a failed request. The figures leave out those stalls, so clients would see worse."
        )


def _about_samples(loads: Loads) -> Iterator[str]:
    needed = samples_needed(50)
    if few := [name for name, each in loads.items() if each.get("samples", needed) < needed]:
        yield (
            f"Fewer than {needed} requests were timed with {_listed(few)}, which is too few for "
            "a median. Raise --seconds."
        )


def _about_target(rows: Sequence[Row]) -> Iterator[str]:
    spread = [row for row in rows if row.get("target") == "all"]
    if any(0 < row.get("healthy", row)["clients"] < row["members"] for row in spread):
        yield (
            "Each client stays with one member, and the first with the leader. So a load with "
            "fewer clients than members did not reach all members."
        )


def _about_relays(loads: Loads) -> Iterator[str]:
    if busy := [n for n, each in loads.items() if each["relay_busy_share"] > RELAY_SHARE_MAX]:
        yield (
            f"The relays that delay the links ran out of CPU time with {_listed(busy)}, so the "
            "store may be faster than shown. Use --hosts for a real network."
        )


def about_busy_generator(names: Sequence[str]) -> Iterator[str]:
    if names:
        yield (
            f"The load generator ran out of CPU time with {_listed(names)}, so the store may be "
            "faster than shown. Give the load a faster or idle CPU."
        )


def _about_generator(loads: Loads) -> Iterator[str]:
    yield from about_busy_generator(
        [name for name, load in loads.items() if load.get("load_busy_share", 0) > BUSY_SHARE_MAX]
    )
    most = max((each.get("clients", 0) for each in loads.values()), default=0)
    ceilings = {
        name: 1000 * most / each["unloaded_ms"]
        for name, each in loads.items()
        if each.get("unloaded_ms") and each["clients"] == most
    }
    limited = [n for n, top in ceilings.items() if loads[n]["per_second"] > CEILING_SHARE_MAX * top]
    if limited:
        load, ceiling = loads[limited[0]], ceilings[limited[0]]
        why = (
            f"a request's round trip takes {load['unloaded_ms']:.3g} ms without load, so "
            f"{pluralize(most, 'client')} cannot exceed about {ceiling:,.0f}/s"
        )
        if max(load["per_second_by_round"]) > ceiling:
            why = f"requests were no slower with {pluralize(most, 'client')} than without load"
        yield (
            f"The load generator limited the throughput with {_listed(limited)}: {why}. "
            "Raise --clients."
        )


def _listed(names: Sequence[str], most: int = NAMED_MAX) -> str:
    *first, last = [*names[:most], f"{len(names) - most} more"] if len(names) > most else names
    return f"{', '.join(first)} and {last}" if first else last


def paragraph(text: str, prefix: str = "") -> str:
    lines = textwrap.wrap(text, WIDTH - len(prefix), break_on_hyphens=False)
    return "".join(f"{prefix}{line}\n" for line in lines)


def warning_paragraphs(sentences: Iterable[str]) -> list[str]:
    return [paragraph(f"Warning: {each}") for each in sentences]
