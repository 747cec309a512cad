"""Counts and times client requests, as the gRPC calls that they would be in etcd.

A request is counted by the member that executes or refuses it. A redirect to the leader is not a
failure, so it only counts as started. Each item of a batch counts as a request.
"""

from __future__ import annotations

from typing import Any, Final

import attrs
import trio

from raftkv.base.kv.commands import ONCE_WRITE
from raftkv.base.prometheus import DEFAULT_BUCKETS, Metrics, Series
from raftkv.errors import LeaderChanged, NotApplied, NotLeader
from raftkv.server.batch_requests import Failures
from raftkv.wire.grpc_errors import rpc_error
from raftkv.wire.protocol import (
    BATCH_ITEMS_MAX,
    GETS,
    ONCE,
    PUTS,
    RANGE_IF_CHANGED,
    WRITES,
    error_of,
)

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
BATCH_KEYS: Final = {PUTS: 5, GETS: 2}
"""The position of the keys in each kind of batch request."""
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
        self.methods[RANGE_IF_CHANGED] = self.methods["range"]
        self.batches = {PUTS: self.methods["put"], GETS: self.methods["range"]}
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
        self._waiting: dict[int, tuple[_Method, float, int]] = {}  # with a batch's items, or 0

    def received(self, requests: list[Any]) -> None:
        """Start timing requests, which have not been validated yet."""
        methods, batches = self._metrics.methods, self._metrics.batches
        now = self._now()
        for request in requests:
            try:
                operation = request[1]
                if operation in batches:
                    method = batches[operation]
                    items = min(len(request[BATCH_KEYS[operation]]), BATCH_ITEMS_MAX)
                else:
                    name = request[1 + ONCE_WRITE][0] if operation == ONCE else operation
                    method, items = methods[name], 0
                self._waiting[request[0]] = method, now, items
            except (LookupError, TypeError):  # not measured, or malformed
                continue
            method.started += items or 1

    def answered(self, request_id: int, result: Any) -> None:
        found = self._waiting.pop(request_id, None)
        if found is None:
            return
        method, received_at, items = found
        handled = items or 1
        if result and result[0] == "error":
            handled = self._failed(method, result, handled)
        elif items and result and isinstance(result[-1], Failures):  # A client may reuse an id.
            for failure in result[-1].values():
                handled -= 1 - self._failed(method, failure, 1)
        method.seconds.observe(self._now() - received_at, handled)

    def _failed(self, method: _Method, result: Any, requests: int) -> int:
        """Count requests that have failed with one error. Return how many count as handled."""
        error = error_of(result)
        if isinstance(error, NotLeader):
            return 0
        code = rpc_error(error).status.name.title().replace("_", "")
        method.failures[code] = method.failures.get(code, 0) + requests
        if method.is_write and isinstance(error, NotApplied | LeaderChanged):
            self._metrics.failed_proposals += requests
        return requests
