"""Injects faults into a running cluster from another process, through the control socket."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Any, Final, TypeVar

from k8slite.cluster.control_socket import control
from k8slite.cluster.control_socket.messages import Request
from k8slite.grammar.fields import Invalid
from k8slite.lab.faults.effects import Killed, Paused
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.methods import FaultMethods
from k8slite.lab.faults.pod_faults import PodFault
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import write_step
from k8slite.lab.injection import requests as r
from k8slite.lab.targets.notation import TargetLike, parse_target, write_target
from k8slite.lab.targets.resolution import Process, known_targets

T = TypeVar("T")

ASK_SECONDS: Final = 150.0
"""The timeout of a request. Ending a restart waits for a shutdown, which may take 90 s."""


def is_unknown_target(error: Invalid) -> bool:
    return error.message.startswith("unknown target")


def no_such_target(error: Invalid, status: dict[str, Any]) -> str:
    """Build the error message for a misspelled target, listing the cluster's valid targets."""
    processes = [Process(n, row["role"], row["node"]) for n, row in status["components"].items()]
    name, _, hint = error.message.partition(" Valid:")[0].rpartition(": did you mean ")
    name = (name or hint.removesuffix(".")).removeprefix("unknown target ")
    guess = f" (did you mean {hint.removesuffix('?')}?)" if hint.endswith("?") else ""
    return f"there is no target {name}{guess}; {known_targets(processes)}"


class RemoteFaults(FaultMethods):
    """The faults of the cluster with this control socket.

    Faults end with this process if they are `owned` or used as a `with` block, even if it is killed
    by SIGKILL. Owned faults add up. Otherwise a kill, a pause or a manifest of Chaos Mesh
    replaces an earlier one.

    Methods block, and may be called from several threads. They raise control.Refused,
    control.NotRunning and TimeoutError.
    """

    def __init__(self, socket: Path, *, owned: bool = False) -> None:
        self._socket = socket
        self._owned = owned
        self._turn = threading.Lock()
        self._line: control.Line[r.Owner] | None = None
        self._blocks: dict[int, control.Line[r.Owner]] = {}

    def connect(self, *, pods: bool = False, disks: bool = False) -> int:
        """Register as the owner of subsequent faults, and return the owner ID.

        This happens automatically, but the first time takes the supervisor a moment. `pods` also
        prepares for pod faults, and `disks` for pod disk faults.
        """
        with self._turn:
            if self._line is None or not self._line.is_open():
                self.close()
                self._line = control.Line(self._socket, r.Own(pods, disks))
            return self._line.answer.owner

    def close(self) -> None:
        """Release the faults this client owns, without waiting for the supervisor to end them."""
        line, self._line = self._line, None
        if line is not None:
            line.close()

    def begin_fault(self, fault: Fault, seed: int | None = None) -> Injection:
        """Inject a fault. `seed` decides any choice among its targets."""
        owner = self.connect() if self._owned else None
        replace = not self._owned and isinstance(fault.effect, Killed | Paused | PodFault)
        answer = self._ask(r.InjectFault(write_step(fault), seed, owner, replace))
        return answer.injection

    def inspect_fault(self, id: int) -> Injection:  # noqa: A002
        return self._ask(r.Inspect(id)).injection

    def hold_fault(self, id: int) -> None:  # noqa: A002
        self._ask(r.Hold(id, forever=True))

    def adopt_fault(self, id: int) -> None:  # noqa: A002
        if not self._owned and id not in self._blocks:
            line = self._blocks[id] = control.Line(self._socket, r.Own())
            self._ask(r.Hold(id, line.answer.owner))

    def end_fault(self, id: int) -> Injection:  # noqa: A002
        try:
            return self._ask(r.HealFaults(id)).injections[0]
        finally:
            if line := self._blocks.pop(id, None):
                line.close()

    def list_faults(self) -> list[tuple[Injection, float]]:
        """List the active faults of all clients, each with its remaining seconds."""
        return [
            (each.injection, each.seconds_left) for each in self._ask(r.ListFaults()).injections
        ]

    def takeovers(self, id: int) -> list[dict[str, Any]]:  # noqa: A002
        """Wait until others lead in place of the leaders that a fault has just hit."""
        return list(self._ask(r.WaitForTakeovers(id)).takeovers)

    def heal(self, target: TargetLike | None = None) -> None:
        """End the faults of a target, or all faults, whoever injected them."""
        self._ask(
            r.HealFaults(targets=() if target is None else (write_target(parse_target(target)),))
        )

    def resume(self, target: TargetLike) -> list[str]:
        """Resume paused processes and restart killed ones. Return the component and pod names."""
        answer = self._ask(r.Resume(write_target(parse_target(target))))
        return [*(each["component"] for each in answer.done), *answer.pods]

    def _ask(self, request: Request[T]) -> T:
        return control.ask(self._socket, request, seconds=ASK_SECONDS)
