"""Enables and disables API faults by sending requests to the API servers."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

import attrs
import orjson
import trio

from k8slite.client.errors import ClientError
from k8slite.cluster.control_socket.control import Refused
from k8slite.lab.faults.api_evidence import PATH, evidence_of
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.vocabulary import write_step
from k8slite.lab.injection.injector import Active
from k8slite.lab.injection.served import Mechanism

if TYPE_CHECKING:
    from k8slite.client.client import Client

ANSWER_SECONDS: Final = 5.0
LEASE_SECONDS: Final = 10.0
"""A fault that is not renewed ends after this time, so none survives its supervisor for long."""


class ApiFaults(Mechanism[Any]):
    """The mechanism for faults of the API, which sends them to the API servers.

    `connect` makes an administrator's client when the first fault needs it. `nursery` renews the
    faults, and is None where the API server cannot outlive the injector.
    """

    def __init__(self, connect: Callable[[], Client], nursery: trio.Nursery | None) -> None:
        self._client = functools.cache(connect)
        self._nursery = nursery
        self._lease = f"?lease={LEASE_SECONDS:.0f}" if nursery else ""
        self._names: dict[int, str] = {}
        """The API server's id of each fault."""

    async def begin(self, active: Active[Any]) -> None:
        fault = active.fault
        assert isinstance(fault, ApiFault)
        step = write_step(attrs.evolve(fault, seconds=None))  # the injector has its timer
        state = await self._ask("POST", f"{PATH}{self._lease}", orjson.dumps(step))
        self._names[active.id] = state["id"]
        active.update(evidence=evidence_of(state), notes=tuple(state["notes"]))
        is_timed = fault.seconds is None and not fault.has_trigger
        active.last_for((is_timed and fault.lasts) or active.injection.seconds)
        if self._nursery:
            self._nursery.start_soon(self._renew, active)

    async def evidence(self, active: Active[Any]) -> Evidence:
        if active.id in self._names:
            await self._update(active, "GET", PATH)
        return active.injection.evidence

    async def end(self, active: Active[Any]) -> None:
        if name := self._names.get(active.id):
            await self._update(active, "DELETE", f"{PATH}/{name}")
            del self._names[active.id]

    async def _renew(self, active: Active[Any]) -> None:
        await trio.sleep(LEASE_SECONDS / 4)
        while name := self._names.get(active.id):
            await self._update(active, "PUT", f"{PATH}/{name}{self._lease}")
            await trio.sleep(LEASE_SECONDS / 4)

    async def _update(self, active: Active[Any], method: str, target: str) -> None:
        """Send a request, and take the fault's evidence from the answer if one comes."""
        with contextlib.suppress(Refused):
            for state in (await self._ask(method, target))["faults"]:
                if state["id"] == self._names.get(active.id):
                    active.update(evidence=evidence_of(state))
                    if state["seconds"] == 0:  # it `lasts` only so long after it has fired
                        active.heal()

    async def _ask(self, method: str, target: str, body: bytes | None = None) -> dict[str, Any]:
        """Send a request to the API, and return the decoded response. Raises Refused."""
        try:
            with trio.fail_after(ANSWER_SECONDS):
                response = await self._client().raw(method, target, body)
            answer: dict[str, Any] = orjson.loads(response.body)
        except (ClientError, ValueError, trio.TooSlowError) as error:
            raise Refused(f"a fault of the API needs an API that answers: {error}") from error
        if response.status != 200:
            raise Refused(answer.get("message", f"the API server answers {response.status}"))
        return answer
