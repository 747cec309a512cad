"""Counts and times client requests, as the gRPC calls that they would be in etcd.

A request is counted by the member that executes or refuses it. A redirect to the leader is not a
failure, so it only counts as started.
"""

from __future__ import annotations

from typing import Any, Final

import attrs
import trio

from raftkv.base.kv.commands import ONCE_WRITE
from raftkv.base.prometheus import DEFAULT_BUCKETS, Metrics, Series
from raftkv.errors import LeaderChanged, NotApplied, NotLeader
from raftkv.wire.grpc_errors import rpc_error
from raftkv.wire.protocol import ONCE, WRITES, error_of

METHODS: Final = {
    "range": ("Range", "KV"),
    "put": ("Put", "KV"),
    "delete": ("DeleteRange", "KV"),
    "txn": ("Txn", "KV"),
    "compact": ("Compact", "KV"),
    "lease_grant": ("LeaseGrant", "Lease"),
    "lease_revoke": ("LeaseRevoke", "Lease"),
    "lease_time_to_live": ("LeaseTimeToLive", "Lease"),
    "leases": ("LeaseLeases", "Lease"),
}
"""etcd's method and service for each operation that is measured."""
LABELS: Final = ("grpc_method", "grpc_service", "grpc_type")


@attrs.define
class _Method:
    labels: tuple[str, ...]
    is_write: bool
    seconds: Series
    started: int = 0
    failures: dict[str, int] = attrs.field(factory=lambda: {"Unavailable": 0})
    """By gRPC code. Prometheus' `rate` would miss the first outage if the series began with it."""


class RequestMetrics:
    """The request metrics of one member."""

    def __init__(self, metrics: Metrics) -> None:
        seconds = metrics.histogram("grpc_server_handling_seconds", LABELS, DEFAULT_BUCKETS)
        self.failed_proposals = 0
        self.methods: dict[str, _Method] = {}
        for operation, (method, service) in METHODS.items():
            labels = (method, f"etcdserverpb.{service}", "unary")
            self.methods[operation] = _Method(labels, operation in WRITES, seconds.series(*labels))
        self.methods["revision"] = self.methods["range"]  # etcd's clients read a key for that
        metrics.gauge("grpc_server_started_total", LABELS, self._started)
        metrics.gauge("grpc_server_handled_total", ("grpc_code", *LABELS), self._handled)

    def _started(self) -> dict[tuple[str, ...], int]:
        return {each.labels: each.started for each in self.methods.values()}

    def _handled(self) -> dict[tuple[str, ...], int]:
        totals = {}
        for each in self.methods.values():
            succeeded = sum(each.seconds.counts) - sum(each.failures.values())
            for code, count in {"OK": succeeded, **each.failures}.items():
                totals[code, *each.labels] = count
        return totals


class RequestTimer:
    """Times the unanswered requests of one connection."""

    __slots__ = ("_metrics", "_now", "_waiting")

    def __init__(self, metrics: RequestMetrics) -> None:
        self._metrics = metrics
        self._now = trio.lowlevel.current_clock().current_time
        self._waiting: dict[int, tuple[_Method, float]] = {}

    def received(self, requests: list[Any]) -> None:
        """Start timing requests, which have not been validated yet."""
        methods = self._metrics.methods
        waiting = self._waiting
        now = self._now()
        for request in requests:
            try:
                operation = request[1]
                method = methods[request[1 + ONCE_WRITE][0] if operation == ONCE else operation]
                waiting[request[0]] = method, now
            except (LookupError, TypeError):  # not measured, or malformed
                continue
            method.started += 1

    def answered(self, request_id: int, result: Any) -> None:
        found = self._waiting.pop(request_id, None)
        if found is None:
            return
        method, received_at = found
        if result and result[0] == "error":
            error = error_of(result)
            if isinstance(error, NotLeader):
                return
            code = rpc_error(error).status.name.title().replace("_", "")
            method.failures[code] = method.failures.get(code, 0) + 1
            if method.is_write and isinstance(error, NotApplied | LeaderChanged):
                self._metrics.failed_proposals += 1
        method.seconds.observe(self._now() - received_at)
