"""Checks that a fault hit an upstream control plane in the middle of an upgrade. Pure."""

from __future__ import annotations

import attrs

from k8slite.cluster.health.reasons import listed
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.control_plane.programs import versions_by_program
from k8slite.lab.journal import FaultSpan, Journal, Readiness
from k8slite.lab.journal.component_records import ProgramSeen
from k8slite.lab.journal.verdict import Cause, Check, Measurement, Subject


@attrs.frozen(kw_only=True)
class MixedVersions(Checker):
    """Requires a fault to begin while etcd's members or the API servers differ in version."""

    kind = "mixedVersions"
    subject = Subject.RUN

    def check(self, journal: Journal) -> Check:
        faults = [
            span
            for span in journal.faults
            if not span.fault.is_maintenance and any(seen.effective for seen in span.evidence)
        ]
        hits = [
            f"`{span.text}` began with {mixture}"
            for span in faults
            if (mixture := _mixture_at(journal, span))
        ]
        doubt = "" if hits else "no fault began while the control planes ran different versions"
        measured = [Measurement("faults between versions", len(hits))]
        return self.conclude("; ".join(hits), (), measured, doubt, cause=Cause.UNTESTED)


def _mixture_at(journal: Journal, span: FaultSpan) -> str:
    """Name the programs of which several versions were running when a fault began."""
    running = {seen.component: seen for seen in journal.of(ProgramSeen) if seen.t <= span.start}
    states = {
        state.name: state.state
        for state in journal.of(Readiness)
        if state.kind == "component" and state.t <= span.start
    }
    versions = versions_by_program(
        seen for name, seen in running.items() if states.get(name) == "ready"
    )
    mixed = {program: sorted(found) for program, found in versions.items() if len(found) > 1}
    return ", ".join(f"{program} {listed(found)}" for program, found in mixed.items())
