"""Test helpers for API faults, which signal an operator and read its recorded requests."""

from __future__ import annotations

import contextlib
import http.client
import json
import ssl
import threading
from typing import Final
from urllib.parse import urlencode

from k8slite.api.status import ApiError
from k8slite.cluster.control import Refused
from k8slite.cluster.layout import Layout, NoSuchCluster
from k8slite.lab.clusters.base.operators import Operator
from k8slite.lab.faults.api_faults import ApiFault
from k8slite.lab.faults.api_requests import ApiRequest
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.methods import ActiveFault, BasicFaultMethods

__all__ = ["OF_PROCESSES", "OperatorFault", "recorded_requests"]

OF_PROCESSES: Final = {
    "crash-after-write": (("kill",), "start"),
    "absence": (("kill",), "start"),
    "time-travel": (("kill", "start"), ""),
    "zombie-leader": (("pause",), "resume"),
}
"""By perturbation, the `Operator` methods to call when it fires, and the one when it ends."""
POLL_SECONDS: Final = 0.02
ANSWER_SECONDS: Final = 3.0


class OperatorFault(ActiveFault):
    """An API fault that also signals the operator's process, according to `OF_PROCESSES`."""

    def __init__(
        self, cluster: BasicFaultMethods, injection: Injection, operator: Operator
    ) -> None:
        super().__init__(cluster, injection)
        self._operator = operator
        self._healed = threading.Event()
        self._has_fired = False
        self._signal_if_due()  # one without a trigger is in effect on return
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._thread.start()

    def heal(self) -> None:
        """End this fault. The operator runs again on return."""
        self._healed.set()
        self._thread.join()
        super().heal()
        self._signal_if_due()

    def _follow(self) -> None:
        with contextlib.suppress(ApiError, OSError, Refused, NoSuchCluster):  # the cluster is gone
            while self.injection.active and not self._healed.wait(POLL_SECONDS):
                self._signal_if_due()

    def _signal_if_due(self) -> None:
        fault, operator = self.injection.fault, self._operator
        assert isinstance(fault, ApiFault)
        at_firing, at_end = OF_PROCESSES[fault.perturbation]
        if self.evidence.counters.get("fired") and not self._has_fired:
            self._has_fired = True
            for method in at_firing:
                getattr(operator, method)()
            if fault.perturbation == "crash-after-write":
                super().heal()
        if self._has_fired and at_end and not self.injection.active:
            getattr(operator, at_end)()


def recorded_requests(layout: Layout, identity: str) -> list[ApiRequest]:
    """Fetch an identity's recorded requests from all reachable API servers, in arrival order."""
    spec, place = layout.read()
    tls = ssl.create_default_context(cafile=layout.pki / "ca.crt")
    tls.load_cert_chain(layout.pki / "admin.crt", layout.pki / "admin.key")
    numbers = range(1, spec.control_planes + 1)
    found: list[ApiRequest] = []
    for host, port in [place.api] if len(numbers) == 1 else map(place.apiserver, numbers):
        connection = http.client.HTTPSConnection(host, port, timeout=ANSWER_SECONDS, context=tls)
        with (
            contextlib.closing(connection),
            contextlib.suppress(OSError, http.client.HTTPException),
        ):
            connection.request("GET", f"/k8slite/requests?{urlencode({'identity': identity})}")
            answer = json.load(connection.getresponse())
            found += (ApiRequest(**each) for each in answer.get("requests", ()))
    return sorted(found, key=lambda each: each.time)
