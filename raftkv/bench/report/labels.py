"""Names the stores, protocols and clusters of a benchmark for its readers. Pure.

Results of releases before 1.7 name neither protocols nor releases. In those, raftkv was measured
over its native protocol unless it is called raftkv-grpc.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from raftkv.base.words import pluralize

Row = dict[str, Any]

PROTOCOLS: Final = {"raftkv": "its native protocol", "etcd": "etcd's gRPC API"}
TARGETS: Final = {"leader": "the leader", "all": "all members"}


def protocol_of(row: Row) -> str:
    protocol: str = row.get("protocol", "raftkv" if row["store"] == "raftkv" else "etcd")
    return protocol


def store_name(row: Row, results: Row) -> str:
    """Name a row's store with its release, such as `etcd 3.5.16`."""
    store = row["store"].removesuffix("-grpc")
    version = row.get("version")
    if store == "etcd" and "endpoints" in results:  # raftkv answers in the same way.
        return f"a store that reports etcd {version}" if version else "a store"
    if store == "etcd" and "version" not in row:
        version = results.get("machine", {}).get("etcd")
    return f"{store} {version}" if version else store


def stores(results: Row) -> str:
    """State which stores were measured, over which protocols, and where the load went."""
    rows: list[Row] = results["results"]
    names = {f"{store_name(row, results)} over {PROTOCOLS[protocol_of(row)]}": 0 for row in rows}
    targets = {TARGETS[row["target"]]: 0 for row in rows if "target" in row}
    load = f", with the load sent to {next(iter(targets))}" if len(targets) == 1 else ""
    sentence = f"Measured: {', and '.join(names)}{load}."
    ours = {protocol_of(row) for row in rows if row["store"] != "etcd"}
    if ours == {"raftkv"} and any(row["store"] == "etcd" for row in rows):
        sentence += " The protocols differ, so the ratios do not apply to clients of etcd."
    return sentence


def cluster_names(rows: Sequence[Row]) -> list[str]:
    """Name the cluster of each row by its size, with a number if placements share that size."""
    names = []
    for row in rows:
        alike = [*{each.get("placement"): 0 for each in rows if each["members"] == row["members"]}]
        number = f" #{alike.index(row.get('placement')) + 1}" if len(alike) > 1 else ""
        names.append(pluralize(row["members"], "member") + number)
    return names


def placements(rows: Sequence[Row]) -> list[str]:
    """State where the members, the leader and the clients of each placement were."""
    sentences = (
        f"{name}: {row['placement']}, with the leader in {row['leader_site']} and the clients in "
        f"{row['client_site']}."
        for name, row in zip(cluster_names(rows), rows, strict=True)
        if "leader_site" in row
    )
    return list(dict.fromkeys(sentences))


def site_inputs(results: Row) -> Iterator[str]:
    """State the round trips between sites, the slow disks and the learners that were asked for."""
    if trips := results.get("site_round_trips"):
        pairs = (f"{trip['ms']:g} ms {' to '.join(trip['sites'])}" for trip in trips)
        yield f"Round trips between sites: {', '.join(pairs)}."
    if disks := results.get("slow_disks_ms"):
        members = (f"{added:g} ms on {member}" for member, added in disks.items())
        yield f"--slow-disk added to each sync: {', '.join(members)}."
    if learners := results.get("learners"):
        yield f"Learners: {', '.join(f'{site}={number}' for site, number in learners.items())}."


def latency(results: Row) -> str:
    """Describe the latency that `--latency` added, or return an empty string."""
    least = results.get("latency_ms", 0)
    jitter = results.get("jitter_ms", 0)
    if not (least or jitter):
        return ""
    more = " more" if "placement" in results["results"][0] else ""
    span = f"{least:g} to {least + jitter:g}" if jitter else f"{least:g}"
    return f"{span} ms{more} one way between members"
