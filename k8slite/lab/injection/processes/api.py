"""Switches faults of the API on and off, by requests to the API servers."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any, Final

import attrs
import orjson
import trio

from k8slite.client.client import Client
from k8slite.client.errors import ClientError
from k8slite.cluster.control import Refused
from k8slite.lab.faults.api_evidence import PATH, evidence_of
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.injection import Evidence
from k8slite.lab.faults.values import Fault
from k8slite.lab.faults.vocabulary import write_step

__all__ = ["ApiFaults"]

ANSWER_SECONDS: Final = 5.0
LEASE_SECONDS: Final = 10.0
"""A fault that is not renewed ends after this time, so none survives its supervisor for long."""


class ApiFaults:
    """A `Delegate`. The client is an administrator's; the nursery renews the faults."""

    def __init__(self, client: Client, nursery: trio.Nursery) -> None:
        self._client = client
        self._nursery = nursery
        self._names: dict[int, str] = {}
        self._evidence: dict[int, Evidence] = {}

    async def begin(self, id: int, fault: Fault, seed: int) -> Mapping[str, Any]:  # noqa: A002
        assert isinstance(fault, ApiFault)
        step = write_step(attrs.evolve(fault, seconds=None))  # its duration is the caller's concern
        state = await self._ask("POST", f"{PATH}?lease={LEASE_SECONDS:.0f}", orjson.dumps(step))
        self._names[id], self._evidence[id] = state["id"], evidence_of(state)
        self._nursery.start_soon(self._renew, id)
        if fault.lasts is None or fault.has_trigger:
            return {"notes": state["notes"]}
        return {"notes": state["notes"], "seconds": fault.lasts}

    async def evidence(self, id: int) -> Evidence:  # noqa: A002
        await self._update(id, "GET", PATH)
        return self._evidence[id]

    async def end(self, id: int) -> Evidence:  # noqa: A002
        await self._update(id, "DELETE", f"{PATH}/{self._names[id]}")
        del self._names[id]
        return self._evidence.pop(id)

    async def _renew(self, id: int) -> None:  # noqa: A002
        await trio.sleep(LEASE_SECONDS / 4)
        while name := self._names.get(id):
            await self._update(id, "PUT", f"{PATH}/{name}?lease={LEASE_SECONDS:.0f}")
            await trio.sleep(LEASE_SECONDS / 4)

    async def _update(self, id: int, method: str, target: str) -> None:  # noqa: A002
        """Make a request that answers with faults. Without an answer, the last evidence stays."""
        with contextlib.suppress(Refused):
            for state in (await self._ask(method, target))["faults"]:
                if state["id"] == self._names.get(id):
                    self._evidence[id] = evidence_of(state)

    async def _ask(self, method: str, target: str, body: bytes | None = None) -> dict[str, Any]:
        """Raises Refused."""
        try:
            with trio.fail_after(ANSWER_SECONDS):
                response = await self._client.raw(method, target, body)
            answer: dict[str, Any] = orjson.loads(response.body)
        except (ClientError, ValueError, trio.TooSlowError) as error:
            raise Refused(f"a fault of the API needs an API that answers: {error}") from error
        if response.status != 200:
            raise Refused(answer.get("message", f"the API server answers {response.status}"))
        return answer
