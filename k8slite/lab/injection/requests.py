"""Fault requests and responses on a cluster's control socket (pure)."""

from __future__ import annotations

import math
from typing import Any

import attrs

from k8slite.cluster.control_socket.messages import Json, Request
from k8slite.lab.faults.injection import Injection


@attrs.frozen(kw_only=True)
class _Answer:
    faults: tuple[Json, ...] = ()
    """The faults that are active now, as `k8slite status -o json` lists them."""


@attrs.frozen
class Owner:
    owner: int


@attrs.frozen
class Own(Request[Owner]):
    """Become an owner of faults. They end when the connection of this request does."""

    op = "own"

    pods: bool = False
    """Whether to prepare for faults of pods."""
    disks: bool = False
    """Whether the volumes of pods that start from now on get disks of their own."""


@attrs.frozen(kw_only=True)
class Injected(_Answer):
    done: tuple[Json, ...]
    """What was done to each process, or else the fault's entries in `faults`."""
    seconds: float = math.inf
    notes: tuple[str, ...] = ()
    injection: Injection


@attrs.frozen
class InjectFault(Request[Injected]):
    """A request to inject a fault.

    With `replace`, existing faults of the same kind, target and owner end.
    """

    op = "inject"

    fault: Json
    """The fault as a step."""
    seed: int | None = None
    owner: int | None = None
    replace: bool = False


@attrs.frozen(kw_only=True)
class FaultRecord(_Answer):
    injection: Injection


@attrs.frozen
class Inspect(Request[FaultRecord]):
    """A request for the record of an active or ended fault."""

    op = "inspect"

    id: int
    evidence: bool = True
    """Whether to bring its evidence up to date."""


@attrs.frozen
class Hold(Request[FaultRecord]):
    """Give a fault an owner, or make it last until it is healed."""

    op = "hold"

    id: int
    owner: int | None = None
    forever: bool = False


@attrs.frozen(kw_only=True)
class Takeovers(_Answer):
    takeovers: tuple[Json, ...]
    """For each leader: its `role`, `from`, `to` (None if nobody), `term`, `seconds`, `reason`."""


@attrs.frozen
class WaitForTakeovers(Request[Takeovers]):
    """Wait until others lead in place of the leaders that a fault has just hit."""

    op = "takeovers"

    id: int


@attrs.frozen
class Listed:
    """A fault in a list."""

    injection: Injection
    seconds_left: float

    def to_json(self) -> Json:
        left = self.seconds_left if math.isfinite(self.seconds_left) else None
        return {**self.injection.to_json(), "secondsLeft": left}

    @classmethod
    def from_json(cls, data: Json) -> Listed:
        left = data["secondsLeft"]
        return cls(Injection.from_json(data), math.inf if left is None else left)


@attrs.frozen(kw_only=True)
class FaultList(_Answer):
    injections: tuple[Listed, ...]


@attrs.frozen
class ListFaults(Request[FaultList]):
    """A request for the active faults, plus any that ended after the Unix time `since`."""

    op = "injected"

    evidence: bool = False
    since: float = math.inf


@attrs.frozen(kw_only=True)
class Healed(_Answer):
    done: tuple[Json, ...]
    """The entries that have left `faults`."""
    injections: tuple[Injection, ...] = ()


@attrs.frozen
class HealFaults(Request[Healed]):
    """A request to heal one fault, the faults on some targets, or all faults."""

    op = "heal"

    id: int | None = None
    targets: tuple[Any, ...] = ()
    """The targets to heal, in the notation of scenarios."""


@attrs.frozen(kw_only=True)
class Resumed(_Answer):
    done: tuple[Json, ...]
    seconds: float = math.inf
    pods: tuple[str, ...] = ()


@attrs.frozen
class Resume(Request[Resumed]):
    """A request to end the faults that keep a target down or paused, and restart it now."""

    op = "resume"

    target: Any


@attrs.frozen
class DeleteMachine(Request[None]):
    """A request to delete a node's machine, as in a cloud. `HealFaults` does not undo this."""

    op = "delete-machine"

    target: str


@attrs.frozen
class RestoreMachine(Request[None]):
    op = "restore-machine"

    target: str
