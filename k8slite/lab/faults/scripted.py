"""Faults that users write as code, which acts through the API, commands and other faults.

The process that injects such a fault runs its code, so the cluster need not know the class. The
cluster gets a `StandIn`, for which it resolves the targets and keeps the id, timer and owner.
"""

from __future__ import annotations

import abc
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, Protocol

import attrs

from k8slite.grammar.fields import TEXT, option
from k8slite.lab.faults.effects import Scripted
from k8slite.lab.faults.values import Fault
from k8slite.lab.targets.notation import TARGET, Target, parse_target

if TYPE_CHECKING:  # slow to import, and every command of a fault imports this module
    from k8slite.client.client import Client
    from k8slite.lab.base.commands import CommandResult


class FaultContext(Protocol):
    """What a `ScriptedFault` can do to a real or simulated cluster."""

    targets: tuple[str, ...]
    """The resolved targets: components, nodes, and pods as NAMESPACE/NAME."""
    api: Client
    """An API client with cluster-admin rights."""

    def observe(self, text: str) -> None:
        """Record evidence that the fault took effect. Without any, a run is inconclusive."""

    async def inject(self, fault: Fault | Mapping[str, Any]) -> tuple[str, ...]:
        """Begin another fault, given as a value or a step, and return what it has hit.

        It ends with this one at the latest.
        """

    async def run(self, command: str) -> CommandResult:
        """Run a shell command with KUBECONFIG set. A simulation refuses this."""

    def start_soon(self, work: Callable[[], Awaitable[object]]) -> None:
        """Run `work` in the background. It is cancelled when the fault is about to be healed."""


@attrs.frozen(kw_only=True)
class ScriptedFault(Fault):
    """The base of a user's own fault. A subclass has a `kind`, options, and the method `act`."""

    effect = Scripted()
    on_pods = True

    def __init_subclass__(cls) -> None:
        if "act" in vars(cls) and not inspect.isasyncgenfunction(cls.act):
            raise TypeError(f"{cls.__name__}.act must be an `async def` with one `yield`")

    @abc.abstractmethod
    def act(self, context: FaultContext) -> AsyncIterator[None]:
        """An async generator that begins the fault, yields once, and then heals it."""


@attrs.frozen(kw_only=True)
class StandIn(Fault):
    """Represents a scripted fault in the processes that do not have its code."""

    kind = "scripted"
    effect = Scripted()
    on_pods = True

    text: str = option(TEXT, "the label of the scripted fault, without its duration")
    target: Target | None = option(TARGET, "all of its targets", None)

    @classmethod
    def of(cls, fault: ScriptedFault) -> StandIn:
        text = attrs.evolve(fault, seconds=None).label()
        targets = fault.targets()
        target = parse_target(targets) if targets else None
        return cls(text=text, target=target, seconds=fault.duration(0.0))

    def label(self) -> str:
        return self.text

    def status_words(self, name: str) -> str:
        return f"{name} is hit by {self.text}"
