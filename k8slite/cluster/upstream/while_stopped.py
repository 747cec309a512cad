"""Completes the runbook of a recovery or change that is made while the whole cluster is stopped."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from k8slite.cluster.runbooks import procedures
from k8slite.cluster.settings.spec import ClusterSpec, components
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store.runbook import Runbook
from k8slite.cluster.upstream import programs
from k8slite.cluster.upstream.etcd_start import starts_with_data


@contextmanager
def between_stop_and_start(layout: Layout, spec: ClusterSpec) -> Iterator[None]:
    """Print the steps that the cluster's stop has made, and those that its next start makes.

    Raises OSError, ValueError.
    """
    runbook = Runbook(layout)
    stopped = [component for component in components(spec) if component.role != "proxy"]
    runbook.describe(procedures.shutdown(stopped, ()), "the cluster was stopped already")
    yield
    with_data = starts_with_data(layout, spec, stopped)
    # New members print their own steps when they join.
    ready = [component for component in stopped if component.node or component.number in with_data]
    startup = procedures.startup(ready, with_data)
    runbook.describe(startup, "the next start of the cluster makes the following steps")


def print_change(layout: Layout, old: ClusterSpec, new: ClusterSpec) -> None:
    """Print the runbook for new settings or programs, which all components get at once."""
    roles = programs.PROGRAMS.items()
    changed = {role for role, name in roles if _file_of(name, old) != _file_of(name, new)}
    runbook = Runbook(layout)
    for number in new.member_numbers if changed.intersection(procedures.BY_KUBEADM) else ():
        is_first = number == min(new.member_numbers)
        runbook.follow(procedures.upgrade_by_kubeadm(number, is_first=is_first), lambda step: None)
    # If the files cannot be read, the start that follows explains why.
    with suppress(OSError, ValueError), between_stop_and_start(layout, new):
        for component in (each for each in components(new) if each.role in changed):
            runbook.follow(procedures.upgrade(component), lambda step: None)


def _file_of(program: str, spec: ClusterSpec) -> str:
    with suppress(programs.UnusableProgram):  # the old programs may have been deleted
        return os.path.realpath(programs.find(program, spec.upstream_dir))
    return ""
