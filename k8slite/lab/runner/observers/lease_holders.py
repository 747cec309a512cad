"""Decides which pods hold a Lease, from the pods' own renewals. Pure.

The identity in a Lease need not be a pod's name, and a fault can delay our watch of the Lease. The
audit log has neither problem, so the identity decides only if no pod was seen to write the Lease.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Final

from k8slite.api.meta import Obj
from k8slite.lab.journal.work import taking_turns
from k8slite.lab.journal.work_records import PodWrite
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.resolution import is_identity_of

RENEWALS_MAX: Final = 100
WATCH_SECONDS: Final = 1.0
"""If the holder changes later than this after a pod's write, somebody else has changed it."""


class LeaseHolders:
    """The holders of one Lease. All times are the journal's."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.duration = 0.0
        """The duration that its last holder gave it, or 0 if it never expires."""
        self._identity = ""
        self._changed = -math.inf
        self._released = -math.inf
        self._renewed = -math.inf
        self._renewals: deque[PodWrite] = deque(maxlen=RENEWALS_MAX)

    def saw_lease(self, spec: Obj, renewed: float) -> None:
        """Take the latest `spec`, which is empty if there is no Lease, and when it was written."""
        identity = spec.get("holderIdentity") or ""
        if identity != self._identity:
            self._changed = renewed
        if identity:
            self.duration = spec.get("leaseDurationSeconds") or 0.0
        else:
            self._released = renewed
        self._identity = identity
        self._renewed = renewed

    def saw_renewal(self, write: PodWrite) -> None:
        self._renewals.append(write)

    def why_not(self, pod: PodInfo, started: float, now: float) -> str:
        """Explain why a pod that has run since `started` does not hold the Lease, or return ""."""
        last = self._renewals[-1] if self._renewals else None
        if last and last.t > self._released and last.end + WATCH_SECONDS > self._changed:
            if pod.key != last.pod and pod.key not in self._sharing(now):
                return f"{last.pod} renewed the Lease last"
            renewed = max(write.end for write in self._renewals if write.pod == pod.key)
        elif not self._identity:
            return f"nobody holds a Lease {self.key}"
        elif not is_identity_of(self._identity, pod.name):
            return f"the Lease's holder is {self._identity!r}"
        else:
            renewed = self._renewed
        if self.duration and now > renewed + self.duration:
            return "its Lease has expired"
        if self.duration and renewed < started:
            return "it has not renewed the Lease since it restarted"
        return ""

    def _sharing(self, now: float) -> set[str]:
        since = max(self._changed, now - (self.duration or math.inf))
        return taking_turns(write for write in self._renewals if write.t > since)
