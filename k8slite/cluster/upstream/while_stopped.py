"""Completes the runbook of a recovery that is made while the whole cluster is stopped."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from k8slite.cluster.runbooks import procedures
from k8slite.cluster.settings.spec import ClusterSpec, components
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store.runbook import Runbook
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
