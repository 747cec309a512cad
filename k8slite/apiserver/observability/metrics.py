"""Metrics in Prometheus' text format, with the names of kube-apiserver, so that existing dashboards
and alerts work.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator

from k8slite.api.kinds import Kind
from k8slite.apiserver.requestinfo import RequestInfo

__all__ = ["Metrics"]

_BOUNDS = (
    *(0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5),
    *(2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60),
)
_VERBS = {"create": "POST", "update": "PUT"}
"""The verbs in metrics, where they differ from those of requests."""
_DURATION = "apiserver_request_duration_seconds"
_SLI_DURATION = "apiserver_request_sli_duration_seconds"


class _Row:
    """Counters of requests with the same labels except for the status code."""

    __slots__ = ("buckets", "codes", "labels", "seconds")

    def __init__(self, labels: str) -> None:
        self.labels = labels
        self.codes: Counter[int] = Counter()
        self.buckets = [0] * (len(_BOUNDS) + 1)
        self.seconds = 0.0

    def histogram(self, name: str, labels: str) -> Iterator[str]:
        total = 0
        for bound, count in zip(_BOUNDS, self.buckets, strict=False):
            total += count
            yield f'{name}_bucket{{{labels},le="{bound:g}"}} {total}'
        total += self.buckets[-1]
        yield f'{name}_bucket{{{labels},le="+Inf"}} {total}'
        yield f"{name}_sum{{{labels}}} {self.seconds:.6f}"
        yield f"{name}_count{{{labels}}} {total}"


class Metrics:
    """The server's counters: plain ints, changed in place."""

    def __init__(self) -> None:
        self._rows: dict[tuple[str, ...], _Row] = {}
        self.at_work = {"mutating": 0, "readOnly": 0}
        self.requests = 0
        self.watches_started = 0
        self.conflicts_retried = 0
        self.connections = 0
        self.deprecated: set[tuple[str, str, str, str]] = set()
        """Deprecated APIs that were requested: group, version, resource and subresource."""
        self._health: dict[tuple[str, str], bool] = {}
        self._health_total: Counter[tuple[str, str, str]] = Counter()

    def observe(
        self,
        info: RequestInfo,
        kind: Kind | None,
        code: int,
        seconds: float | None,
        *,
        applied: bool = False,
        dry_run: bool = False,
    ) -> None:
        """Count a response. `seconds` is None for long-running requests.

        Unknown resources are counted without a name, so that clients cannot create any number of
        rows.
        """
        group = version = resource = subresource = ""
        if kind is not None:
            group, version, resource = kind.group, kind.version, kind.plural
            if info.subresource in kind.subresources:
                subresource = info.subresource
        verb = "apply" if applied else info.verb
        dry = "All" if dry_run else ""
        key = (verb, dry, group, version, resource, subresource, _scope(info))
        row = self._rows.get(key)
        if row is None:
            row = self._rows[key] = _Row(_labels(*key))
        row.codes[code] += 1
        self.requests += 1
        if seconds is not None:
            row.buckets[bisect_left(_BOUNDS, seconds)] += 1
            row.seconds += seconds

    def observe_health(self, path: str, check: str, *, good: bool) -> None:
        """Count the result of a health check at /`path`."""
        self._health[check, path] = good
        self._health_total[check, "success" if good else "error", path] += 1

    def health_text(self) -> str:
        """The results of health checks, with the metric names of all Kubernetes components."""
        name = "kubernetes_healthcheck"
        lines = [
            f"# HELP {name} [STABLE] This metric records the result of a single healthcheck.",
            f"# TYPE {name} gauge",
        ]
        for (check, path), good in sorted(self._health.items()):
            lines.append(f'{name}{{name="{check}",type="{path}"}} {good:d}')
        name = "kubernetes_healthchecks_total"
        lines += [
            f"# HELP {name} [STABLE] This metric records the results of all healthcheck.",
            f"# TYPE {name} counter",
        ]
        for (check, status, path), count in sorted(self._health_total.items()):
            lines.append(f'{name}{{name="{check}",status="{status}",type="{path}"}} {count}')
        return "\n".join(lines) + "\n"

    def text(self, gauges: dict[str, float]) -> str:
        """All metrics, with the current values of `gauges`."""
        lines = ["# TYPE apiserver_request_total counter"]
        for row in self._rows.values():
            for code, count in row.codes.items():
                lines.append(f'apiserver_request_total{{code="{code}",{row.labels}}} {count}')
        timed = [row for row in self._rows.values() if any(row.buckets)]
        lines.append(f"# TYPE {_DURATION} histogram")
        for row in timed:
            lines += row.histogram(_DURATION, row.labels)
        # The original excludes the time in webhooks and queues, and dry runs.
        lines.append(f"# TYPE {_SLI_DURATION} histogram")
        for row in timed:
            if _NO_DRY_RUN in row.labels:
                lines += row.histogram(_SLI_DURATION, row.labels.replace(_NO_DRY_RUN, ""))
        counters = {
            "apiserver_watches_started_total": self.watches_started,
            "apiserver_conflicts_retried_total": self.conflicts_retried,
            "apiserver_connections_total": self.connections,
        }
        for key, value in counters.items():
            lines += [f"# TYPE {key} counter", f"{key} {value}"]
        for group, version, resource, subresource in self.deprecated:
            labels = f'group="{group}",removed_release="",resource="{resource}"'
            labels += f',subresource="{subresource}",version="{version}"'
            gauges = {**gauges, f"apiserver_requested_deprecated_apis{{{labels}}}": 1}
        for request_kind, number in self.at_work.items():
            key = f'apiserver_current_inflight_requests{{request_kind="{request_kind}"}}'
            gauges = {**gauges, key: number}
        known = ""
        for key, gauge in sorted(gauges.items()):
            name = key.partition("{")[0]
            if name != known:
                type_ = "counter" if name.endswith("_total") else "gauge"
                lines.append(f"# TYPE {name} {type_}")
                known = name
            lines.append(f"{key} {gauge:.15g}")
        return "\n".join(lines) + "\n"


_NO_DRY_RUN = 'dry_run="",'


def _labels(
    verb: str, dry: str, group: str, version: str, resource: str, subresource: str, scope: str
) -> str:
    return (
        f'component="apiserver",dry_run="{dry}",group="{group}",resource="{resource}",'
        f'scope="{scope}",subresource="{subresource}",verb="{_VERBS.get(verb, verb.upper())}",'
        f'version="{version}"'
    )


def _scope(info: RequestInfo) -> str:
    """The scope label, which service level objectives for latency depend on."""
    if info.name or info.verb == "create":
        return "resource"
    if info.namespace:
        return "namespace"
    return "cluster" if info.is_resource else ""
