"""The flags that place members, which `raftkv bench` and `raftkv plan` share."""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from raftkv.base.cli.parser import seconds
from raftkv.base.text_files import read_text, read_yaml_text
from raftkv.bench.sites.placement import Placement, place
from raftkv.bench.sites.round_trips import BUILT_IN, RoundTrips, read_round_trips
from raftkv.bench.sites.tables import site_name

TABLE_BYTES_MAX: Final = 1 << 20
"""Enough for all pairs of 150 sites, which take seconds to parse."""
MEMBERS_MAX: Final = 15
LEARNERS_MAX: Final = 4


def add_placement_flags(group: argparse._ActionsContainer) -> None:
    """Add all but `--sites`, which the two commands explain differently."""
    add = group.add_argument
    add(
        "--learners",
        type=counts,
        default={},
        metavar="SITE=N,...",
        help="placement of non-voting members",
    )
    add("--leader", type=site_name, default="", metavar="SITE", help="the site of the leader")
    add(
        "--slow-disk",
        type=_slow_disks,
        default={},
        metavar="MEMBER=TIME,...",
        help="longer syncs for a member or a whole site, such as london-1=20ms",
    )
    add(
        "--round-trips",
        metavar="FILE",
        help="your own round trips in ms: CSV or Markdown (berlin,paris,18; or a matrix), or YAML",
    )


def counts(text: str) -> dict[str, int]:
    """The type of a flag such as `london=2,tokyo`. A site without a number has the count 0."""
    found: dict[str, int] = {}
    for part in text.strip(", ").split(","):
        site, equals, count = (each.strip() for each in part.partition("="))
        if not site or (equals and not (count.isascii() and count.isdigit() and int(count))):
            raise argparse.ArgumentTypeError(f"{part!r} is not of the form SITE=N, as in london=2")
        if site_name(site) in found:
            raise argparse.ArgumentTypeError(f"{site} is named twice")
        found[site_name(site)] = int(count or 0)
    if sum(found.values()) > MEMBERS_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} has more than {MEMBERS_MAX} members")
    return found


def _slow_disks(text: str) -> dict[str, float]:
    parts = [part.partition("=") for part in text.split(",")]
    if not all(name and equals for name, equals, _ in parts):
        raise argparse.ArgumentTypeError(f"{text!r} is not of the form london-1=20ms")
    if any(time.strip().replace(".", "").isdigit() for *_, time in parts):
        raise argparse.ArgumentTypeError(f"{text!r}: a time needs its unit, as in 20ms")
    return {site_name(name): seconds(time) for name, _, time in parts}


def placements_of(
    given: argparse.Namespace, voters: Sequence[Mapping[str, int]], clients: Sequence[str]
) -> list[Placement]:
    """Place each set of voters. Raises ValueError, with the flag or file that is wrong."""
    round_trips = _round_trips(given.round_trips)
    learners = {site: count or 1 for site, count in given.learners.items()}
    if sum(learners.values()) > LEARNERS_MAX:
        raise ValueError(f"--learners: a cluster has at most {LEARNERS_MAX}")
    found = [place(each, learners, given.slow_disk, round_trips) for each in voters]
    members = {member for placement in found for member in placement.members}
    for client in clients:
        for member in members:
            round_trips.between(client, member.site)
    names = sorted({member.name for member in members})
    for name in given.slow_disk:
        if name not in names and all(member.site != name for member in members):
            raise ValueError(f"--slow-disk: there is no {name}; the members are {', '.join(names)}")
    found = [each for each in found if not given.leader or given.leader in each.sites]
    if not found:
        raise ValueError(f"--leader: no voter is in {given.leader}")
    return found


def spread(size: int, sites: Sequence[str], given: argparse.Namespace) -> dict[str, int]:
    """Deal members out to the sites, starting with those nearest the leader. Raises ValueError."""
    if size > MEMBERS_MAX:
        raise ValueError(f"--sizes: at most {MEMBERS_MAX} members with --sites")
    leader = given.leader if given.leader in sites else sites[0]
    between = _round_trips(given.round_trips).between
    nearest = sorted(sites, key=lambda site: (site != leader, between(leader, site)))
    dealt = Counter(nearest[number % len(sites)] for number in range(size))
    return {site: dealt[site] for site in sites if dealt[site]}


def _round_trips(file: str | None) -> RoundTrips:
    if file is None:
        return BUILT_IN
    try:
        is_yaml = Path(file).suffix.casefold() in (".yaml", ".yml", ".json")
        read = read_yaml_text if is_yaml else read_text
        own = read_round_trips(read(file, bytes_max=TABLE_BYTES_MAX), is_yaml=is_yaml)
    except OSError as error:
        raise ValueError(f"{file}: {error.strerror}") from None
    except ValueError as error:
        raise ValueError(f"{file}: {error}") from None
    return BUILT_IN.with_own(own)
