"""Compares the options that a scenario states with those of a cluster that exists. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from k8slite.cluster.options.flags import flag_of
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.settings.up_options import Use, options_with


class Mismatch(NamedTuple):
    """An option that a cluster lacks, and the flag of `up` that would provide it."""

    option: str
    flag: str


def mismatches(stated: Mapping[str, Any], spec: ClusterSpec, port: int) -> Iterator[Mismatch]:
    """Find the stated options that a cluster lacks. It may be larger, and its lists may be longer.

    Paths in `stated` must be absolute. `port` is the port that the cluster's API has got.
    """
    actual = {
        "runtime": spec.runtime_flag,
        "store": spec.kept_in,
        "port": port,
        "allow_egress": spec.allow_egress or "all",
    }
    for option, wanted in stated.items():
        if option == "dir" or option in options_with(Use.ONLY_AT_CREATION):
            continue
        wanted = len(wanted) if isinstance(wanted, tuple) else wanted  # the settings of each node
        if not _fits(option, wanted, actual.get(option, getattr(spec, option))):
            yield Mismatch(option, _flag(option, wanted))


def _fits(option: str, wanted: Any, actual: Any) -> bool:
    if option in options_with(Use.SIZE):
        return bool(actual >= wanted)
    if isinstance(wanted, str):
        return set(wanted.split(",")) <= set(actual.split(","))
    return bool(wanted == actual)


def _flag(option: str, value: Any) -> str:
    if isinstance(value, bool):
        return flag_of(option) if value else f"{flag_of(option)}=false"
    return f"{flag_of(option)} {shlex.quote(str(value))}"
