"""Predict latency, failover time and downtime for cluster sizes and placements across sites.

Latency is computed by formula, and checked by running the real server in a simulated network. The
failover time is what the real client sees there. --measure adds real processes on this machine,
with delayed links. To measure throughput, use `raftkv bench --failures`.

examples:
  raftkv plan                                   3 and 5 members in the zones of one region
  raftkv plan --sites washington=2,london=2,frankfurt=1 --client-sites london
  raftkv plan --sizes 3,5 --sites washington,london --sites washington,london,frankfurt
  raftkv plan --sites berlin,paris,oslo --round-trips ours.csv --report plan.html
  raftkv plan --sites us-east-1,us-east-2,ca-central-1 --witness ca-central-1

Built-in sites: the main regions of AWS, Google Cloud and Azure, such as eu-west-1, europe-west4 and
westeurope; washington, dallas, toronto, london, frankfurt, sao-paulo, tokyo, sydney; and zone-a to
zone-e, which are 2 ms apart.
"""

from __future__ import annotations

import argparse
import json
import logging
import math
import shlex
import sys
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from raftkv.base.cli.parser import UsageError, check_writable, seconds
from raftkv.base.cli.progress import open_progress
from raftkv.base.own_files import ForeignFile, check_replaceable
from raftkv.base.page import is_page
from raftkv.bench.command import Outputs, conclude, election_timeout, numbers
from raftkv.bench.disk import data_parent, probe_disk
from raftkv.bench.report import trust
from raftkv.bench.sites.flags import MEMBERS_MAX, add_placement_flags, counts, placements_of
from raftkv.bench.sites.formulas import Conditions, can_be_led
from raftkv.bench.sites.placement import place
from raftkv.bench.sites.processes import open_placed
from raftkv.bench.sites.round_trips import BUILT_IN
from raftkv.client import connect
from raftkv.plan import views
from raftkv.plan.assessment import Assessment, assess
from raftkv.plan.probe import probe
from raftkv.plan.search import Offer, best_spreads
from raftkv.plan.simulation import simulate

DEFAULT: Final = Conditions()
ZONES: Final = {"zone-a": 0, "zone-b": 0, "zone-c": 0}
SITES_MAX: Final = 50
NO_LEADER: Final = "the witnesses alone are a majority, so one may have to lead: mark fewer sites"
PROBE_SECONDS: Final = 1.0
START_SECONDS: Final = 3.0
SYNC_SECONDS_MIN: Final = 0.0001


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "--sites",
        type=counts,
        action="append",
        metavar="SITE[=N],...",
        help="a candidate placement (repeatable); without numbers, --sizes are spread over the "
        "best sites",
    )
    add("--sizes", default="3,5", metavar="N,...", help="numbers of voters (default: 3,5)")
    add(
        "--client-sites",
        type=counts,
        default={},
        metavar="SITE,...",
        help="where the clients run (default: the leader's site)",
    )
    add(
        "--witness",
        type=counts,
        default={},
        metavar="SITE,...",
        help="sites that vote, but never lead",
    )
    add_placement_flags(parser)
    add(
        "--sync",
        type=_short,
        metavar="TIME",
        help="fsync latency (default: 1ms; with --measure, this machine's)",
    )
    add(
        "--election-timeout",
        type=election_timeout,
        metavar="TIME",
        help="Raft election timeout (default: a safe value for the placement)",
    )
    for what, default in (
        ("member", DEFAULT.member_availability),
        ("site", DEFAULT.site_availability),
    ):
        words = f"percentage of time that a {what} is up (default: {default * 100:g}%%)"
        add(f"--{what}-availability", type=_share, default=default, metavar="PERCENT", help=words)
    add(
        "--failovers",
        type=int,
        default=12,
        metavar="N",
        help="leader failures per year (default: 12)",
    )
    add("--measure", action="store_true", help="also time real processes: a few seconds per row")
    add("--report", metavar="FILE", help="also write a self-contained HTML report")
    add("--dir", metavar="DIR", help="directory for the members of --measure")
    add("-o", "--output", choices=("table", "json"), default="table", help="default: table")


def _short(text: str) -> float:
    if text.replace(".", "").isdigit() or seconds(text) > 1:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a time of up to 1s with its unit, as in 2ms"
        )
    return seconds(text)


def _share(text: str) -> float:
    """Parse a percentage into a share: `99.9%`, `99.9` and `0.999` are the same."""
    try:
        value = float(text.strip().removesuffix("%").replace(",", "."))
    except ValueError:
        value = -1
    if not 0 < value <= 100:
        raise argparse.ArgumentTypeError(f"{text!r} is not a percentage such as 99.9%")
    return value if value <= 1 and "%" not in text else value / 100


def run(given: argparse.Namespace) -> int:
    """Run the command. Returns the exit code. Raises UsageError."""
    try:
        check_writable(given.report, given.dir)
        if given.report:
            check_replaceable(Path(given.report), "a report", is_page)
        conditions = _conditions(given)
        assessments = _candidates(given, conditions)
    except (ValueError, ForeignFile) as error:
        raise UsageError(str(error)) from None
    logging.getLogger("raftkv").setLevel(logging.CRITICAL)  # The simulated members are not news.

    async def measure() -> dict[str, Any]:
        nonlocal conditions, assessments
        conditions = await _calibrated(conditions, given)
        assessments = _candidates(given, conditions)
        return await _measure(_with_leader(assessments), given.dir)

    # If that fails, the other figures are still shown.
    outputs = Outputs(warnings=trust.warnings)
    code = conclude("plan", measure, _warn, "table", outputs=outputs) if given.measure else 0
    for each in _with_leader(assessments):
        pairs = [(route.leader, route.client) for route in each.routes]
        found = simulate(each.placement, conditions, pairs, each.placement.leader_in(each.leader))
        each.simulated_outage = found.outage
        for route in each.routes:
            route.simulated = found.latencies.get((route.leader, route.client))
    if given.output == "json":
        sys.stdout.write(json.dumps(views.as_json(assessments, conditions), indent=2) + "\n")
    else:
        sys.stdout.write(views.as_text(assessments, conditions))
    if given.report:
        command = shlex.join(["raftkv", "plan", *given.words])
        Path(given.report).write_text(views.as_html(assessments, conditions, command), "utf-8")
    return code


def _warn(measured: dict[str, Any]) -> str:
    """Print only the warnings of a measurement, since its figures go into the plan."""
    sys.stderr.writelines(f"warning: {each}\n" for each in measured["warnings"])
    return ""


def _with_leader(assessments: list[Assessment]) -> list[Assessment]:
    """The candidates that can keep a leader. Running the others would only wait for one."""
    return [each for each in assessments if not each.leaderless]


def _conditions(given: argparse.Namespace) -> Conditions:
    if given.failovers < 0:
        raise ValueError("--failovers cannot be negative")
    if any(given.witness.values()):
        raise ValueError("--witness takes only names: give the numbers of members in --sites")
    for site in given.witness:
        if all(site not in sites for sites in given.sites or [ZONES]):
            raise ValueError(f"--witness: {site} is not among the --sites")
    if given.leader in given.witness:
        raise ValueError(f"--leader: {given.leader} is a witness, which never leads")
    return Conditions(
        witnesses=tuple(given.witness),
        clients=tuple(given.client_sites),
        sync_seconds=given.sync or DEFAULT.sync_seconds,
        member_availability=given.member_availability,
        site_availability=given.site_availability,
        failovers=given.failovers,
        election_seconds=given.election_timeout,
    )


def _candidates(given: argparse.Namespace, conditions: Conditions) -> list[Assessment]:
    """Assess each explicit placement, and the best spread for each size. Raises ValueError."""
    sizes = numbers(given.sizes)
    offers = given.sites or [ZONES]
    if max(sizes) > MEMBERS_MAX:
        raise ValueError(f"--sizes: at most {MEMBERS_MAX} members")
    if max(map(len, offers)) > SITES_MAX:
        raise ValueError(f"--sites: at most {SITES_MAX} sites at once")
    largest = [_most_voters(sites, max(sizes)) for sites in offers]
    placements = placements_of(given, largest, conditions.clients)
    found = []
    for sites, voters in zip(offers, largest, strict=True):
        placement = next((each for each in placements if each.sites == voters), None)
        if placement and any(sites.values()):
            if not can_be_led(placement, conditions):
                raise ValueError(f"--witness: in {placement} {NO_LEADER}")
            found.append(assess(placement, conditions, given.leader))
        elif placement:
            offer = Offer(placement, conditions, given.leader, given.slow_disk)
            found += [each for size in sizes for each in best_spreads(size, offer)]
    if conditions.witnesses and not found:
        raise ValueError(f"--witness: in every spread {NO_LEADER}")
    return list({str(each.placement): each for each in found}.values())


def _most_voters(sites: dict[str, int], size: int) -> dict[str, int]:
    """The most voters in each site of a `--sites`: its numbers, or a share of this size."""
    if any(sites.values()):
        return {site: count or 1 for site, count in sites.items()}
    return dict.fromkeys(sites, math.ceil(size / min(len(sites), 3)))


async def _calibrated(conditions: Conditions, given: argparse.Namespace) -> Conditions:
    """The conditions with this machine's times, measured on three members in one site.

    A read gives the processing time of a request. The extra time of a write counts as its sync.
    """
    if (disk := probe_disk(data_parent(given.dir))).in_memory:
        sys.stderr.write(
            f"warning: {disk.directory} is in memory, so the measurements leave out the disk; "
            "choose another --dir\n"
        )
    placement = place({"here": 3}, {}, {}, BUILT_IN)
    leader = placement.voters[0]
    async with open_placed(placement, leader, parent=given.dir) as placed:
        with trio.fail_after(60):
            async with connect(await placed.address_for("here", leader)) as kv:
                found = await probe(kv, 200, PROBE_SECONDS)
    way = 2 * BUILT_IN.between("here", "here")
    sync = given.sync or max(found.commit - found.read, SYNC_SECONDS_MIN)
    return attrs.evolve(conditions, sync_seconds=sync, work_seconds=max(found.read - way, 0.0))


async def _measure(assessments: list[Assessment], directory: str | None) -> dict[str, Any]:
    planned = sum(START_SECONDS + 2 * PROBE_SECONDS * len(each.routes) for each in assessments)
    async with open_progress(planned) as progress:
        for each in assessments:
            placement, options = each.placement, ("--tick", f"{each.heartbeat:f}")
            first = placement.leader_in(each.routes[0].leader)
            with progress.step(
                str(placement), START_SECONDS + 2 * PROBE_SECONDS * len(each.routes)
            ):
                async with open_placed(
                    placement, first, parent=directory, options=options
                ) as placed:
                    for route in each.routes:
                        leader = placement.leader_in(route.leader)
                        await placed.lead(leader)
                        with trio.fail_after(60 + 100 * route.formula.commit):
                            async with connect(
                                await placed.address_for(route.client, leader)
                            ) as kv:
                                route.measured = await probe(kv, 200, PROBE_SECONDS)
    return {}
