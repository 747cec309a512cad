"""Watch faults, which delay a watch's events or terminate the watch."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

import orjson
import trio

from k8slite.api.encoding.protobuf_writer import encode, watch_frame
from k8slite.api.status import too_old_resource_version
from k8slite.apiserver.http.message import Writer, chunk
from k8slite.apiserver.http.request_info import request_info
from k8slite.apiserver.request.accept import PROTOBUF_TYPE
from k8slite.lab.injection.api.board import FaultTable, StoredFault
from k8slite.lab.injection.api.gate import Gate
from k8slite.lab.injection.api.identities import credential_of, identify, kind_of, names_of
from k8slite.lab.injection.api.server_access import ServerAccess

_AFTER_HOLDING: Final = {
    "lagging-watch": "",
    "time-travel": "",
    "zombie-leader": "",
    "coalesced-events": "expire",
    "absence": "expire",
    "silent-watch": "reset",
    "crash-after-write": "reset",
}
"""The faults that hold events back, and how each ends a watch that it has held."""
_OF_PRESENT_WATCHES: Final = ("broken-watch", "silent-watch")
_OF_ONE_REPLICA: Final = ("crash-after-write", "zombie-leader")


def frame(content_type: bytes, event: str, obj: Any) -> bytes:
    """One event of a watch with this content type."""
    if content_type.startswith(PROTOBUF_TYPE.encode()):
        return chunk(watch_frame(event, encode(obj) or b""))
    return chunk(orjson.dumps({"type": event, "object": obj}) + b"\n")


def reaches(aimed: StoredFault, credential: str) -> bool:
    """Whether a fault has fired, and concerns the sender with this credential."""
    is_for_all = aimed.fault.perturbation not in _OF_ONE_REPLICA or not aimed.credential
    return bool(aimed.fired) and (is_for_all or aimed.credential == credential)


class Watches:
    """Decides, for all watches of a server, when faults hold them back or end them."""

    def __init__(self, parts: ServerAccess, board: FaultTable, gates: Collection[Gate]) -> None:
        self._parts = parts
        self._board = board
        self._gates = gates

    def _faults_of(self, gate: Gate, names: Collection[str]) -> list[StoredFault]:
        """The faults with these names that affect a watch whose user is known."""
        assert gate.user is not None
        found = []
        for aimed in self._board.of(gate.user.name):
            fault = aimed.fault
            if fault.perturbation not in names or not reaches(aimed, credential_of(gate.user)):
                continue
            if fault.perturbation in _OF_PRESENT_WATCHES and gate.opened > aimed.fired:
                continue
            kind = kind_of(self._parts, request_info(gate.request))
            if not fault.watches or fault.watches.lower() in names_of(kind):
                found.append(aimed)
        return found

    async def _identify(self, gate: Gate) -> None:
        if gate.user is None:
            gate.user = await identify(self._parts, gate.request, request_info(gate.request))

    def may_hold(self, gate: Gate) -> bool:
        if not self._board.all():
            return False
        return gate.user is None or bool(self._faults_of(gate, _AFTER_HOLDING))

    async def hold(self, gate: Gate) -> None:
        """Wait until no fault blocks the gate, then end the watch if a fault requires it."""
        await self._identify(gate)
        ending = ""
        while holding := self._faults_of(gate, _AFTER_HOLDING):
            for aimed in holding:
                await self._board.count_hit(aimed)
                ending = ending or _AFTER_HOLDING[aimed.fault.perturbation]
            for aimed in holding:
                await self._board.wait_for_end(aimed)
        if ending:
            gate.end(ending)

    async def break_due(self) -> None:
        """End the watches that began before a `broken-watch` fired."""
        if not any(
            each.fault.perturbation == "broken-watch" for each in self._board.all().values()
        ):
            return
        for gate in list(self._gates):
            await self._identify(gate)
            for aimed in self._faults_of(gate, ("broken-watch",)):
                if not gate.ending:
                    gate.end("reset" if aimed.fault.reset else "close")
                    await self._board.count_hit(aimed)

    async def finish(self, gate: Gate, writer: Writer, content_type: bytes) -> None:
        """End a watch in the way that its fault requires. A reset raises BrokenResourceError."""
        await self._identify(gate)
        for aimed in self._faults_of(gate, ("silent-watch",)):  # not even its timeout is heard
            await self._board.wait_for_end(aimed)
            gate.end("reset")
        if gate.ending == "reset" or (gate.ending and gate.in_frame):
            raise trio.BrokenResourceError("a fault of the API resets the watch")
        if gate.ending == "expire":
            status = too_old_resource_version(
                gate.opened, self._parts.watch_cache.revision
            ).to_status()
            await writer.send(frame(content_type, "ERROR", status))
