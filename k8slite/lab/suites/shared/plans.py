"""The planned tests of a suite. Pure."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.lab.scenario.files import scenario_in
from k8slite.lab.scenario.format import API_VERSION, KIND
from k8slite.lab.scenario.steps import Inject, Maintenance, WaitUntil, planned_seconds
from k8slite.lab.scenario.values import Scenario

ROLLOUT: Final = "rollout"
"""The kind of test that changes a pod template, which is undone in a user's cluster."""
OPEN_STEP_SECONDS: Final = 15.0
"""A guess at a step that waits for the software, such as a failover or a rolling update."""


@attrs.frozen
class SuiteTest:
    """A test with the `spec` of its scenario, or with the reason why it does not apply."""

    name: str
    kind: str
    spec: Mapping[str, Any] = attrs.field(factory=dict)
    skipped: str = ""
    caveats: Sequence[str] = ()
    """What a PASS would not show."""
    propagation_delay: float = 0.0
    needs_ha: bool = False
    """Whether it needs all the control planes that the flags ask for. The other tests get one."""
    may_end_early: bool = False
    """Whether the rest of the test is needed only for a pass, once a fault has made it fail."""

    @property
    def estimated_seconds(self) -> float:
        """Roughly how long it takes. This only decides which test starts first."""
        steps = scenario_of(self.name, self.spec).steps
        faults = (step.fault.seconds or 0.0 for step in steps if isinstance(step, Inject))
        longest_fault = max(filter(math.isfinite, faults), default=0.0)
        open_steps = sum(isinstance(step, WaitUntil | Maintenance) for step in steps)
        return planned_seconds(steps) + longest_fault + open_steps * OPEN_STEP_SECONDS


def document_of(name: str, spec: Mapping[str, Any]) -> dict[str, Any]:
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec}


def scenario_of(name: str, spec: Mapping[str, Any]) -> Scenario:
    return scenario_in(Path(), document_of(name, spec))
