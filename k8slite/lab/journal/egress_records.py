"""The journal's record of connections that a test's cluster has blocked, and its wording. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

SHOWN_MAX: Final = 20
SENDERS_MAX: Final = 2


class EgressBlocked(NamedTuple):
    """One sender's attempts to reach one destination. Those before the run have negative times."""

    t: float
    sender: str
    """A pod as NAMESPACE/NAME, the node if the pod is unknown, or `the API server`."""
    destination: str
    """The DNS name if it is known, else the address, with the port, as in `--allow-egress`."""
    address: str = ""
    """The IP address behind a name."""
    protocol: str = "tcp"
    times: Sequence[float] = ()
    allowed: str = ""
    """The destinations that were allowed already, separated by commas."""

    def to_json(self) -> dict[str, Any]:
        return {
            "destination": self.destination,
            "address": self.address or None,
            "protocol": self.protocol,
            "sender": self.sender,
            "attempts": len(self.times),
        }


def describe_blocked(records: Sequence[EgressBlocked]) -> str:
    """List the destinations with their senders, and the flag that allows them; "" if none."""
    by_destination: dict[str, list[EgressBlocked]] = {}
    for record in records:
        by_destination.setdefault(record.destination, []).append(record)
    if not by_destination:
        return ""
    listed = _some([_described(*each) for each in by_destination.items()], SHOWN_MAX)
    words = [*filter(None, records[0].allowed.split(",")), *list(by_destination)[:SHOWN_MAX]]
    flag = f"--allow-egress={shlex.quote(','.join(words))}"
    return f"the test's cluster blocked egress to {listed}. If that is safe to allow, pass {flag}"


def _described(destination: str, records: Sequence[EgressBlocked]) -> str:
    facts = _distinct(record.address for record in records)[:1]
    facts += _distinct(record.protocol for record in records if record.protocol != "tcp")
    senders = _some(_distinct(record.sender for record in records), SENDERS_MAX)
    return f"{destination} ({', '.join([*facts, f'from {senders}'])})"


def _distinct(texts: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(filter(None, texts)))


def _some(texts: Sequence[str], count: int) -> str:
    more = f" and {len(texts) - count} more" if len(texts) > count else ""
    return ", ".join(texts[:count]) + more
