"""Turns a test's options into the spec and the directory of a new cluster."""

from __future__ import annotations

import itertools
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.cluster.host.capabilities import UnsupportedOption
from k8slite.cluster.launcher.start import CannotStart
from k8slite.cluster.layout import Layout, find, locate
from k8slite.cluster.options.reading import new_spec, parse_options
from k8slite.cluster.spec import ClusterSpec

__all__ = ["plan_cluster"]

AUDIT_POLICY: Final = Path(__file__).with_name("audit-policy.yaml")

_numbers = itertools.count(1)


def plan_cluster(name: str, options: Mapping[str, Any]) -> tuple[Layout, ClusterSpec]:
    """Check the options of `k8slite up` as it does. Raises InvalidSpec, CannotStart.

    Unless the test has an audit policy of its own, the requests of its operators are recorded.
    """
    name = name or _unused_name()
    arguments = parse_options(name, options)
    layout = locate(name, arguments.dir)
    if layout.exists():
        raise CannotStart(
            f"cluster {name!r} exists already; to delete it: k8slite down --name {name}"
        )
    try:
        spec, _ = new_spec(arguments, layout.root)
    except UnsupportedOption as error:
        raise CannotStart(str(error)) from error
    return layout, attrs.evolve(spec, audit_policy_file=spec.audit_policy_file or str(AUDIT_POLICY))


def _unused_name() -> str:
    """Pick an unused cluster name. An earlier process with our PID may have kept a cluster."""
    while find(name := f"test-{os.getpid()}-{next(_numbers)}").root.exists():
        continue
    return name
