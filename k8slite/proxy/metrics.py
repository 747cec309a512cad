"""The proxy's metrics, with kube-proxy's names."""

from __future__ import annotations

import time
from typing import Final

from raftkv.base.prometheus import Metrics, exponential_buckets

PREFIX: Final = "kubeproxy_sync_proxy_rules"
SECONDS: Final = exponential_buckets(0.001, 15)
FAMILY: Final = ("IPv4",)
"""The `ip_family` label. One sync writes the rules of both families, so it is counted once."""
HELP: Final = {
    f"{PREFIX}_duration_seconds": "Time to write the rules.",
    f"{PREFIX}_endpoint_changes_total": "EndpointSlice changes that the proxy has seen.",
    f"{PREFIX}_last_queued_timestamp_seconds": "Unix time of the latest change.",
    f"{PREFIX}_last_timestamp_seconds": "Unix time at which the rules were last written.",
    f"{PREFIX}_service_changes_total": "Service changes that the proxy has seen.",
}


class ProxyMetrics:
    def __init__(self, metrics: Metrics) -> None:
        metrics.describe(HELP)
        self._queued_at = self._synced_at = 0.0
        self._seconds = metrics.histogram(f"{PREFIX}_duration_seconds", ("ip_family",), SECONDS)
        self._services = metrics.counter(f"{PREFIX}_service_changes_total")
        self._slices = metrics.counter(f"{PREFIX}_endpoint_changes_total")
        metrics.gauge(
            f"{PREFIX}_last_queued_timestamp_seconds",
            ("ip_family",),
            lambda: {FAMILY: self._queued_at},
        )
        metrics.gauge(
            f"{PREFIX}_last_timestamp_seconds", ("ip_family",), lambda: {FAMILY: self._synced_at}
        )

    def service_changed(self) -> None:
        self._services.add()
        self._queued_at = time.time()

    def slice_changed(self) -> None:
        self._slices.add()
        self._queued_at = time.time()

    def synced(self, seconds: float) -> None:
        """Record a successful write of the rules."""
        self._seconds.observe(seconds, *FAMILY)
        self._synced_at = time.time()
