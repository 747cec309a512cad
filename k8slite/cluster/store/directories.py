"""Exchanges the data directories of stopped members, as steps of a runbook. Raises OSError."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path

from k8slite.cluster.runbooks import procedures
from k8slite.cluster.runbooks.steps import DirectoryStep, SetDataAside
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store import members
from k8slite.cluster.store.runbook import Runbook


def exchange(layout: Layout, spec: ClusterSpec, restored: Mapping[int, Path]) -> None:
    """Give members these directories, by their numbers. The former ones become `raftkv-N.old`."""

    def carry_out(step: DirectoryStep) -> None:
        if isinstance(step, SetDataAside):
            members.set_aside(layout, step.number)
        else:
            restored[step.number].rename(members.directory_of(layout, step.number))

    Runbook(layout, spec.upstream).follow(procedures.exchange(restored), carry_out)


def empty(
    layout: Layout, spec: ClusterSpec, record: members.Members, numbers: Collection[int]
) -> None:
    """Give the members with these numbers new IDs and no data, and save `record` with these IDs."""
    steps = [SetDataAside(number) for number in numbers]
    Runbook(layout, spec.upstream).follow(steps, lambda s: members.set_aside(layout, s.number))
    members.renew(layout, record, numbers)
