"""client-go's metrics of API requests and leader election."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from raftkv.base.host import Address
from raftkv.base.prometheus import Metrics

SECONDS: Final = (0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60)
HELP: Final = {
    "leader_election_master_status": "1 if this replica holds the named Lease.",
    "rest_client_request_duration_seconds": "Time until the API server answered a request.",
    "rest_client_requests_total": "Requests sent to the API server, including retries.",
}


class RestMetrics:
    """Counts the requests of one client."""

    def __init__(self, metrics: Metrics) -> None:
        metrics.describe(HELP)
        self._total = metrics.counter("rest_client_requests_total", ("code", "host", "method"))
        self._seconds = metrics.histogram(
            "rest_client_request_duration_seconds", ("host", "verb"), SECONDS
        )

    def observe(self, server: Address, method: str, status: int, seconds: float | None) -> None:
        """Count an attempt. `status` is 0 without a response, and streams have no `seconds`."""
        host = str(server)
        self._total.add(str(status or "<error>"), host, method)
        if seconds is not None:
            self._seconds.observe(seconds, host, method)


def export_leadership(metrics: Metrics, lease: str, is_leading: Callable[[], bool]) -> None:
    """Export whether this replica is the leader."""
    metrics.describe(HELP)
    metrics.gauge("leader_election_master_status", ("name",), lambda: {(lease,): is_leading()})
