"""EventRateLimit: limits how many Events are written."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence

import trio
from attrs import define, field

from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.apiserver.admission_configuration import EventLimit
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.options import is_dry_run


@define
class _Buckets:
    """Token buckets by key, each with up to `burst` tokens and refilled at `per_second`."""

    limit: EventLimit
    _left: OrderedDict[str, tuple[float, float]] = field(factory=OrderedDict)
    """The number of tokens at a time (trio's clock)."""

    def take(self, key: str) -> bool:
        """Take a token. Returns False if there is none."""
        limit = self.limit
        now = trio.current_time()
        left, at = self._left.pop(key, (float(limit.burst), now))
        left = min(limit.burst, left + (now - at) * limit.per_second)
        self._left[key] = (left - 1 if left >= 1 else left), now
        while len(self._left) > limit.keys_max:
            self._left.popitem(last=False)
        return left >= 1


class EventLimits:
    """The hook of the plugin, and its token buckets."""

    def __init__(self, limits: Sequence[EventLimit]) -> None:
        self._buckets = [_Buckets(limit) for limit in limits]

    async def check(self, call: Call, new: Obj, old: Obj | None) -> None:
        """Enforce the event rate limits. Raises ApiError 429 if one is exceeded."""
        if is_dry_run(call):
            return
        reached = [
            f"limit reached on type {each.limit.type} for key {key}"
            for each in self._buckets
            if not each.take(key := _key(each.limit.type, call, new))
        ]
        if reached:
            raise ApiError(429, "TooManyRequests", f"Too many requests: {', '.join(reached)}")


def _key(type_: str, call: Call, event: Obj) -> str:
    match type_:
        case "Namespace":
            return call.namespace
        case "User":
            return call.user.name
        case "SourceAndObject":
            source = event.get("source") or event.get("deprecatedSource") or {}
            about = event.get("involvedObject") or event.get("regarding") or {}
            named = [about.get(f, "") for f in ("kind", "namespace", "name", "uid", "apiVersion")]
            return "".join([source.get("component", ""), source.get("host", ""), *named])
    return ""
