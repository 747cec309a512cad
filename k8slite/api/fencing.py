"""The fencing header, which stops a former leader's writes from being accepted. Pure.

The API server executes the write in one transaction with a check that the Lease is as claimed. So
slow clocks, paused processes and delayed requests cannot lead to two active leaders. Other API
servers ignore the header.
"""

from __future__ import annotations

from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from k8slite.api.meta import Obj

CLAIM_HEADER: Final = "K8slite-Lease"
LEADERSHIP_LOST: Final = "LeadershipLost"
"""The reason of the 409 if the Lease was lost."""


class Claim(NamedTuple):
    """States that `holder` holds this Lease, with this number of leaseTransitions."""

    namespace: str
    name: str
    transitions: int
    holder: str

    def encode(self) -> str:
        """Return the header's value, such as "kube-system/kube-scheduler 3 scheduler-1"."""
        return f"{self.namespace}/{self.name} {self.transitions} {quote(self.holder)}"

    @staticmethod
    def decode(text: str) -> Claim:
        """Parse an encoded claim. Raises ValueError if it is malformed."""
        where, transitions, holder = text.split(" ")
        namespace, name = where.split("/")
        return Claim(namespace, name, int(transitions), unquote(holder))

    def holds(self, lease: Obj) -> bool:
        """Return whether the Lease matches the claim."""
        spec = lease.get("spec") or {}
        term = spec.get("leaseTransitions") or 0
        return spec.get("holderIdentity") == self.holder and term == self.transitions
