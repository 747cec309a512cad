"""The interface through which the runner starts and ends faults."""

from __future__ import annotations

from typing import Protocol

from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.values import Fault
from k8slite.lab.world import CannotInject, World


class InjectorError(CannotInject):
    """The injector itself failed while it started a fault."""


class FaultWorld(World, Protocol):
    """A `World` into which faults can be injected."""

    async def inject(self, fault: Fault, seed: int) -> Injection:
        """Resolve the fault's targets, with `seed` for any choice among them, and start it.

        It ends after `Injection.seconds`, or when the caller dies. The caller learns its evidence
        from `heal`. Raises CannotInject, WorldError.
        """
        ...

    async def heal(self, injection: Injection) -> Injection:
        """End a fault, and return it with its evidence.

        This also works if it has already ended or its targets are gone. Raises WorldError.
        """
        ...

    async def faults(self, since: float, evidence: bool = False) -> list[Injection]:
        """List all faults that are active, or that ended after `since` on the clock of `host`.

        With `evidence`, the evidence of active faults is refreshed first. Raises WorldError.
        """
        ...
