"""Records which version of each program last served a cluster's data.

A start looks for the programs again, and the PATH may have changed. An older program can damage the
data, or drop the fields that it does not know.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

from k8slite.cluster.settings.spec import ClusterSpec, Component, components
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.upstream import programs
from raftkv.base.atomic_files import write_file


def _path(layout: Layout, component: Component) -> Path:
    return layout.data(f"{component.name}.version")


def record(layout: Layout, component: Component, path: str) -> None:
    """Note the version of a program that serves. A full disk must not stop the program."""
    if component.role in ("raftkv", "apiserver"):
        with contextlib.suppress(OSError, programs.UnusableProgram):
            reported = programs.reported_name(programs.PROGRAMS[component.role], path)
            write_file(_path(layout, component), reported.encode(), 0o600)


def check(layout: Layout, spec: ClusterSpec) -> None:
    """Check that the programs may follow those that served last. Raises UnusableProgram."""
    paths = (_path(layout, component) for component in components(spec))
    programs.check_upgrade(spec.upstream_dir, [p.read_text() for p in paths if p.exists()])
