"""For fakes: writes conditional on a Lease, as with `Api.claiming`."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any

from k8slite.api.fencing import Claim

READS = ("get", "list", "watch")
CLAIM: ContextVar[Claim | None] = ContextVar("CLAIM", default=None)


class Claimed:
    """The result of `FakeApi.claiming`."""

    def __init__(self, api: Any, claim: Claim) -> None:
        self._api = api
        self._claim = claim

    def __getattr__(self, verb: str) -> Any:
        call = getattr(self._api, verb)
        if verb in ("claiming", *READS):
            return call

        async def claimed(*args: Any, **kwargs: Any) -> Any:
            token = CLAIM.set(self._claim)
            try:
                return await call(*args, **kwargs)
            finally:
                CLAIM.reset(token)

        return claimed
