"""Describes the observed effects of a fault in a simulation."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager

from k8slite.cluster.health.reasons import listed
from k8slite.lab.faults.injection import Evidence

Observe = Callable[[], Evidence]
Observed = AbstractContextManager[Observe]
"""An effect that lasts as long as its block. It yields a function that gives its evidence."""


def named(verb: str, names: Sequence[str], otherwise: str) -> Evidence:
    """Evidence such as "killed raftkv-1"."""
    if not names:
        return Evidence(False, otherwise)
    return Evidence(True, f"{verb} {listed(names)}", {verb: len(names)})


def counted(verb: str, count: int, thing: str, otherwise: str) -> Evidence:
    """Evidence such as "dropped 12 packets"."""
    text = f"{verb} {count} {thing}{'' if count == 1 else 's'}" if count else otherwise
    return Evidence(count > 0, text, {verb: count})
