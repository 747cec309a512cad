"""The fault that stalls the Lease requests of pods."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar, Final

import attrs

from k8slite.grammar.fields import BOOLEAN, Invalid, option
from k8slite.lab.faults.effect_values import LeaseStall
from k8slite.lab.faults.options import bounded_duration
from k8slite.lab.faults.values import Resolved, TargetedFault
from k8slite.lab.journal.traits import Trait
from k8slite.lab.targets.apps import AppPods
from k8slite.lab.targets.notation import LeaseHolder
from k8slite.lab.targets.pods import Pods
from k8slite.lab.targets.resolution import NoTarget, Resolver

DELAY_SECONDS_MAX: Final = 29.0
"""An admission webhook can hold a request for at most 30 seconds."""


@attrs.frozen(kw_only=True)
class StallLeases(TargetedFault):
    """Stall the Lease writes of pods, as a slow admission webhook does.

    Each write hangs for 30 seconds, or until the fault ends, and then fails.
    With `by`, each write is only delayed.
    All other requests of the pods work.
    """

    kind = "stall-leases"
    traits = Trait.STALLS_LEASES
    on_pods = True
    in_menu = False
    unavailable: ClassVar[Mapping[str, str]] = {
        "simulation": "simulated pods run no programs, so they write no Leases"
    }

    by: float | None = option(
        bounded_duration(DELAY_SECONDS_MAX), "let each write succeed after this delay", None
    )
    allow_idle: bool = option(BOOLEAN, "let a run pass even if no Lease was written", False)

    @property
    def effect(self) -> LeaseStall:
        return LeaseStall(self.by)

    @classmethod
    def read(cls, body: object) -> StallLeases:
        fault = super().read(body)
        if not all(isinstance(target, Pods | LeaseHolder | AppPods) for target in fault.targets()):
            raise Invalid("must be pods, such as pod:NAMESPACE/NAME", "target")
        return fault

    def resolve(self, resolver: Resolver) -> Resolved:
        hit = resolver.find(self.target)
        if hit.processes:
            raise NoTarget(f"{self.target} is {hit.names[0]}, but {self.kind} hits only pods")
        return Resolved(self, hit)
