"""The network between members: direct, or with relays that add latency.

Each member is reached through one relay, for any store, because etcd requires that all members use
the same address for a member. Clients connect directly.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import Any, Protocol

import attrs

from netsim.relay import open_relay
from raftkv.base.duration import seconds_of
from raftkv.base.host import parse_address
from raftkv.base.linux.host import OsHost
from raftkv.base.linux.timer import sleep_until

PRESETS = {"lan": (0.25, 0.1), "region": (1.0, 0.3), "wan": (25.0, 5.0)}
"""One-way latency and jitter in milliseconds: a rack, the zones of a region, a continent."""
OTHERS = "others"


class Links(Protocol):
    """Connects the members of a cluster with each other."""

    def open(self, listens: Sequence[str]) -> contextlib.AbstractAsyncContextManager[list[str]]:
        """Yield the addresses at which members reach each other, for their listening addresses."""
        ...


@attrs.frozen
class Wires:
    """One-way latency in milliseconds: each chunk takes latency + [0, jitter)."""

    latency_ms: float = 0.0
    jitter_ms: float = 0.0

    @contextlib.asynccontextmanager
    async def open(self, listens: Sequence[str], seed: int = 1) -> AsyncIterator[list[str]]:
        """Yield the addresses at which members reach each other, for their listening addresses."""
        if not (self.latency_ms or self.jitter_ms) or len(listens) == 1:
            yield list(listens)
            return
        net: Any = OsHost().net  # the relay has its own type for addresses
        async with open_relay(seed, net, sleep_until) as relay:
            seen = []
            for number, listen in enumerate(listens, 1):
                route = await relay.route(OTHERS, f"m{number}", parse_address(listen))
                seen.append(f"{route.host}:{route.port}")
            hosts = [f"m{number}" for number in range(1, len(listens) + 1)]
            slow = self.latency_ms / 1000, self.jitter_ms / 1000
            with relay.delay(OTHERS, hosts, *slow), relay.delay(hosts, OTHERS, *slow):
                yield seen


NO_WIRES = Wires()


def parse_latency(text: str) -> Wires:
    """Parse `lan`, `region`, `wan`, `MS` or `MS:JITTER_MS`. Raises ValueError, for users."""
    if text in PRESETS:
        return Wires(*PRESETS[text])
    latency, _, jitter = text.partition(":")
    try:
        wires = Wires(*(round(1000 * seconds_of(t, unit="ms"), 6) for t in (latency, jitter or 0)))
    except ValueError:
        wires = Wires(-1)
    if not (0 <= wires.latency_ms <= 10_000 and 0 <= wires.jitter_ms <= 10_000):
        raise ValueError(
            f"{text!r} is not a latency: use {', '.join(PRESETS)}, or milliseconds such as 5 or 5:1"
        )
    return wires
