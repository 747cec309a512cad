"""A fenced API for leaders: after losing leadership, writes fail.

A suspended process (SIGSTOP, swapping) may continue in the middle of a request while another
process is the leader. So before each write, the lease's expiry is checked with the local clock.
This is not sufficient, as the clock may be wrong, and a request may already have been sent. So each
write also contains the Lease as a claim, and the store rejects it if another process holds the
Lease.

`run_leader_elected` creates this API, and passes only this one to the leader's code.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

import trio

from k8slite.api.fencing import LEADERSHIP_LOST, Claim
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.client.api import Api, ObjList
from k8slite.client.errors import Unreachable


class Term(Protocol):
    """A leadership term. `leads_until` is when its lease expires, on trio's clock."""

    leads_until: float


class Fenced:
    """An `Api` whose writes raise Unreachable when the lease of `term` has expired, or when the API
    server reports another holder.
    """

    def __init__(self, api: Api, term: Term) -> None:
        self._api = api
        self._term = term

    def claiming(self, claim: Claim) -> Fenced:
        return Fenced(self._api.claiming(claim), self._term)

    async def _write(self, call: Callable[..., Awaitable[Obj]], *args: Any, **kwargs: Any) -> Obj:
        if trio.current_time() < self._term.leads_until:
            try:
                return await call(*args, **kwargs)
            except ApiError as error:
                if error.reason != LEADERSHIP_LOST:
                    raise
                self._term.leads_until = trio.current_time()
        raise Unreachable("the lease is lost, and another leader may be active")

    async def get(self, *args: Any, **kwargs: Any) -> Obj:
        return await self._api.get(*args, **kwargs)

    async def list(self, *args: Any, **kwargs: Any) -> ObjList:
        return await self._api.list(*args, **kwargs)

    def watch(self, *args: Any, **kwargs: Any) -> Any:
        return self._api.watch(*args, **kwargs)

    async def create(self, *args: Any, **kwargs: Any) -> Obj:
        return await self._write(self._api.create, *args, **kwargs)

    async def update(self, *args: Any, **kwargs: Any) -> Obj:
        return await self._write(self._api.update, *args, **kwargs)

    async def patch(self, *args: Any, **kwargs: Any) -> Obj:
        return await self._write(self._api.patch, *args, **kwargs)

    async def delete(self, *args: Any, **kwargs: Any) -> Obj:
        return await self._write(self._api.delete, *args, **kwargs)

    async def delete_collection(self, *args: Any, **kwargs: Any) -> Obj:
        return await self._write(self._api.delete_collection, *args, **kwargs)
