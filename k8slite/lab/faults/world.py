"""The interface through which the runner starts and ends faults."""

from __future__ import annotations

from typing import Protocol

from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.values import Fault
from k8slite.lab.world import World

__all__ = ["FaultWorld"]


class FaultWorld(World, Protocol):
    """A `World` into which faults can be injected."""

    async def inject(self, fault: Fault, seed: int) -> Injection:
        """Resolve the fault's targets, with `seed` for any choice among them, and start it.

        The caller ends it with `heal`, after `Injection.seconds`. A world whose cluster can outlive
        the caller also ends it when the caller dies. Raises CannotInject, WorldError.
        """
        ...

    async def heal(self, injection: Injection) -> Injection:
        """End a fault, even if it has ended or its targets are gone, and return it with its
        evidence. Raises WorldError."""
        ...
