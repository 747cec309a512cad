"""Tells the checkers whose control plane a run used. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from k8slite.cluster.health.reasons import listed
from k8slite.lab.journal import Journal
from k8slite.lab.journal.component_records import ProgramSeen

ETCD: Final = "etcd"
API_SERVER: Final = "kube-apiserver"
PROGRAMS: Final = "control plane"
"""The key in a run's `about` for the programs that replaced k8slite's own control plane."""


def foreign_programs(journal: Journal) -> str:
    """Name the upstream programs that formed the control plane, or return "" for k8slite's."""
    versions = versions_by_program(journal.of(ProgramSeen))
    if not versions.keys() >= {ETCD, API_SERVER}:
        return str(journal.run.about.get(PROGRAMS, ""))
    return f"Kubernetes {listed(versions[API_SERVER])} with etcd {listed(versions[ETCD])}"


def versions_by_program(records: Iterable[ProgramSeen]) -> dict[str, list[str]]:
    """List the distinct versions of each program, in the order of these records."""
    versions: dict[str, dict[str, None]] = {}
    for seen in records:
        versions.setdefault(seen.program, {})[seen.version] = None
    return {program: list(found) for program, found in versions.items()}
