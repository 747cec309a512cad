"""The API server's counters and histograms.

They use kube-apiserver's names, so existing dashboards and alerts work. See `gauges` for the values
that are read at scrape time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Container
from typing import Any, NamedTuple

from k8slite.api.kinds import Kind
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.client import metrics
from k8slite.client.metrics import Series

_SECONDS = (
    *(0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5),
    *(2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60),
)
_WEBHOOK_SECONDS = (0.005, 0.025, 0.1, 0.5, 1, 2.5, 10, 25)
_BYTES = tuple(10.0**power for power in range(3, 10))
_VERBS = {"create": "POST", "update": "PUT", "deletecollection": "DELETE"}
"""The verbs in metrics, where they differ from those of requests."""
_CONNECTIONS = frozenset(("attach", "exec", "log", "portforward", "proxy"))
"""The subresources that count as CONNECT, which keeps them out of the usual error budgets."""
_HEALTH_PATHS = ("/healthz", "/livez", "/readyz")
"""They are counted as subresources, without a component."""
_REQUEST = ("component", "group", "resource", "scope", "subresource", "verb", "version")
_WEBHOOK = ("name", "operation", "type")
HELP = {
    "apiserver_admission_webhook_admission_duration_seconds": "Time to call a webhook.",
    "apiserver_admission_webhook_fail_open_count": "Webhook failures that were ignored.",
    "apiserver_admission_webhook_rejection_count": "Requests that a webhook rejected.",
    "apiserver_admission_webhook_request_total": "Webhook calls.",
    "apiserver_conflicts_retried_total": "Writes that were retried after a conflict.",
    "apiserver_connections_total": "Accepted connections.",
    "apiserver_longrunning_requests": "Open watches and other streams.",
    "apiserver_request_duration_seconds": "Time to answer a request, except for streams.",
    "apiserver_request_sli_duration_seconds": "Time to answer a request that is not a dry run.",
    "apiserver_request_terminations_total": "Requests that were throttled or timed out.",
    "apiserver_request_total": "Answered requests.",
    "apiserver_response_sizes": "Bytes in the response to a get or list.",
    "apiserver_watches_started_total": "Watches that clients have opened.",
    "etcd_request_duration_seconds": "Time that a successful write to the store took.",
    "kubernetes_healthcheck": "1 if the health check last passed.",
    "kubernetes_healthchecks_total": "Results of health checks.",
}


class _Row(NamedTuple):
    """The metric series for requests whose labels differ only in the status code."""

    dry_run: str
    labels: tuple[str, ...]
    codes: Counter[int]
    seconds: Series
    sizes: Series | None


Stream = Callable[..., Awaitable[None]]


class Metrics:
    """The counters of one server. `registry` is served at /metrics, `health` at /metrics/slis."""

    def __init__(self) -> None:
        self.registry = metrics.Metrics(HELP)
        self.health = metrics.Metrics(HELP)
        counter, histogram = self.registry.counter, self.registry.histogram
        self.at_work = {"mutating": 0, "readOnly": 0}
        self.deprecated: set[tuple[str, str, str, str]] = set()
        """Deprecated APIs that were requested: group, version, resource and subresource."""
        self.watches_started = counter("apiserver_watches_started_total")
        self.conflicts_retried = counter("apiserver_conflicts_retried_total")
        self.connections = counter("apiserver_connections_total")
        self.webhooks_failed_open = counter(
            "apiserver_admission_webhook_fail_open_count", ("name", "type")
        )
        self.commit_seconds = histogram(
            "etcd_request_duration_seconds", ("group", "operation", "resource"), _SECONDS
        )
        self._commits: dict[tuple[str, str, str], Series] = {}
        self._rows: dict[tuple[str, ...], _Row] = {}
        self.requests = 0
        """The number of all responses."""
        gauge = self.registry.gauge
        gauge("apiserver_request_total", ("code", "dry_run", *_REQUEST), self._totals)
        gauge("apiserver_request_terminations_total", ("code", *_REQUEST), self._terminations)
        self._streams: Counter[tuple[str, ...]] = Counter()
        gauge("apiserver_longrunning_requests", _REQUEST, lambda: self._streams)
        self._seconds = histogram(
            "apiserver_request_duration_seconds", ("dry_run", *_REQUEST), _SECONDS
        )
        # The original excludes the time in webhooks and queues.
        self._sli_seconds = histogram("apiserver_request_sli_duration_seconds", _REQUEST, _SECONDS)
        self._sizes = histogram("apiserver_response_sizes", _REQUEST, _BYTES)
        name = "apiserver_admission_webhook"
        self._webhook_seconds = histogram(
            f"{name}_admission_duration_seconds", (*_WEBHOOK, "rejected"), _WEBHOOK_SECONDS
        )
        self._webhook_total = counter(f"{name}_request_total", (*_WEBHOOK, "rejected", "code"))
        self._webhook_rejections = counter(
            f"{name}_rejection_count", (*_WEBHOOK, "error_type", "rejection_code")
        )
        self._checks: dict[tuple[str, ...], float] = {}
        self.health.gauge("kubernetes_healthcheck", ("name", "type"), lambda: self._checks)
        self._checks_total = self.health.counter(
            "kubernetes_healthchecks_total", ("name", "status", "type")
        )

    def observe(
        self,
        info: RequestInfo,
        kind: Kind | None,
        code: int,
        complete: tuple[float, int] | None,
        *,
        applied: bool = False,
        dry_run: bool = False,
    ) -> None:
        """Count a response. `complete` is its seconds and bytes, unless it is a stream."""
        key = _key(info, kind, "apply" if applied else info.verb, dry_run=dry_run)
        _, _, codes, seconds, sizes = self._rows.get(key) or self._add_row(key)
        codes[code] += 1
        self.requests += 1
        if complete is not None:
            seconds.observe(complete[0])
            if sizes is not None:
                sizes.observe(complete[1])

    def counting(self, info: RequestInfo, kind: Kind | None, run: Stream) -> Stream:
        """Wrap a stream's function, so that it counts as a long-running request while it runs."""
        key = _key(info, kind, info.verb)
        labels = (self._rows.get(key) or self._add_row(key)).labels

        async def counted(*arguments: Any) -> None:
            self._streams[labels] += 1
            try:
                await run(*arguments)
            finally:
                self._streams[labels] -= 1

        return counted

    def _add_row(self, key: tuple[str, ...]) -> _Row:
        dry_run, *place, verb, version = key
        component = "" if place[-1] in _HEALTH_PATHS else "apiserver"
        labels = (component, *place, _VERBS.get(verb, verb.upper()), version)
        seconds = self._seconds.series(dry_run, *labels)
        if not dry_run:
            self._sli_seconds.show(seconds, *labels)
        sizes = self._sizes.series(*labels) if verb in ("get", "list") else None
        row = self._rows[key] = _Row(dry_run, labels, Counter(), seconds, sizes)
        return row

    def keep_only(self, served: Container[tuple[str, str]]) -> None:
        """Remove the series of resources whose group and plural are no longer served."""
        for key in [key for key in self._rows if key[2] and key[1:3] not in served]:
            row = self._rows.pop(key)
            self._seconds.remove(row.dry_run, *row.labels)
            self._sli_seconds.remove(*row.labels)
            self._sizes.remove(*row.labels)
        for labels, count in list(self._streams.items()):
            if not count and labels[2] and labels[1:3] not in served:
                del self._streams[labels]
        for place in [place for place in self._commits if place[::2] not in served]:
            del self._commits[place]
            self.commit_seconds.remove(*place)
        self.deprecated = {api for api in self.deprecated if (api[0], api[2]) in served}

    def observe_commit(self, seconds: float, kind: Kind, operation: str) -> None:
        """Count a write to the store."""
        place = kind.group, operation, kind.plural
        series = self._commits.get(place)
        if series is None:
            series = self._commits[place] = self.commit_seconds.series(*place)
        series.observe(seconds)

    def _totals(self) -> dict[tuple[str, ...], int]:
        return {
            (str(code), row.dry_run, *row.labels): count
            for row in self._rows.values()
            for code, count in row.codes.items()
        }

    def _terminations(self) -> dict[tuple[str, ...], int]:
        return {
            (code, *labels): count
            for (code, dry_run, *labels), count in self._totals().items()
            if code in ("429", "504") and not dry_run
        }

    def observe_webhook(
        self, labels: tuple[str, str, str], seconds: float, code: int, *, failed: bool
    ) -> None:
        """Count a call of an admission webhook, by its name, the operation and its type.

        `code` is the status of the refusal, or 200. `failed` means that it gave no valid response.
        """
        rejected = str(code != 200).lower()
        self._webhook_seconds.observe(seconds, *labels, rejected)
        self._webhook_total.add(*labels, rejected, str(code))
        if code != 200:
            why = ("calling_webhook_error", "0") if failed else ("no_error", str(code))
            self._webhook_rejections.add(*labels, *why)

    def observe_health(self, path: str, check: str, *, good: bool) -> None:
        """Count the result of a health check at /`path`."""
        self._checks[check, path] = good
        self._checks_total.add(check, "success" if good else "error", path)


def _key(
    info: RequestInfo, kind: Kind | None, verb: str, *, dry_run: bool = False
) -> tuple[str, ...]:
    """Return the key of a request's row.

    Unknown resources have no name, so that clients cannot create any number of rows.
    """
    group = version = resource = subresource = ""
    if kind is not None:
        group, version, resource = kind.group, kind.version, kind.plural
        if info.subresource in kind.subresources:
            subresource = info.subresource
    elif info.path in _HEALTH_PATHS:
        subresource = info.path
    if info.subresource in _CONNECTIONS:
        verb = "connect"
    return "All" if dry_run else "", group, resource, _scope(info), subresource, verb, version


def _scope(info: RequestInfo) -> str:
    """Return the scope label, which service level objectives for latency depend on."""
    if info.name or info.verb == "create":
        return "resource"
    if info.namespace:
        return "namespace"
    return "cluster" if info.is_resource else ""
