"""Measures starting, probing and deleting pods, and reading their logs."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Final

import attrs

from k8slite.bench.pods.kubectl import TIMEOUT_SECONDS, Kubectl, pod_spec
from k8slite.bench.pods.options import Options
from k8slite.bench.pods.report import Figure
from k8slite.bench.pods.usage import Cost, Meter
from raftkv.bench.processes import BenchFailed

WEB_SERVER: Final = "httpd -f -p 8080 -h /etc"
LOG_LINES: Final = 50_000  # well below the size at which a kubelet rotates the log
SETTLE_SECONDS: Final = 2.0


def time_and_cpu(name: str, cost: Cost, unit: str, scale: float = 1.0) -> Iterator[Figure]:
    """Yield the elapsed time and the CPU time. `scale` converts seconds to the unit."""
    yield Figure(f"{name}: time", unit, cost.seconds * scale)
    yield Figure(f"{name}: CPU", unit, cost.cpu_seconds * scale)


@attrs.frozen
class Lifecycle:
    """Each method runs one part of the benchmark, and deletes its pods. Raises BenchFailed."""

    kubectl: Kubectl
    meter: Meter
    options: Options

    def idle(self, name: str = "idle with one pod") -> Iterator[Figure]:
        time.sleep(SETTLE_SECONDS)
        with self.meter.measure() as cost:
            time.sleep(self.options.idle_seconds)
        yield Figure(f"{name}: CPU", "millicores", 1000 * cost.cpu_seconds / cost.seconds)
        yield Figure(f"{name}: memory", "MB", self.meter.megabytes())

    def start(self) -> Iterator[Figure]:
        names = [f"start-{number}" for number in range(self.options.repeats)]
        with self.meter.measure() as cost:
            for name in names:
                self.kubectl.start_pod(name, pod_spec(WEB_SERVER))
        yield from time_and_cpu("start one pod", cost, "ms", 1000 / len(names))
        self.kubectl("delete", "pods", *names)

    def scale(self) -> Iterator[Figure]:
        count, labels = self.options.pods, {"app": "scale"}
        probe = {"httpGet": {"path": "/group", "port": 8080}, "periodSeconds": 1}
        pod = {"metadata": {"labels": labels}, "spec": pod_spec(WEB_SERVER, readinessProbe=probe)}
        spec = {"replicas": count, "selector": {"matchLabels": labels}, "template": pod}
        with self.meter.measure() as cost:
            self.kubectl.create("apps/v1", "Deployment", "scale", spec)
            self.kubectl("rollout", "status", "deployment/scale")
        yield from time_and_cpu(f"start {count} pods", cost, "s")
        yield from self.idle(f"probe {count} pods every second")
        with self.meter.measure() as cost:
            self.kubectl("delete", "deployment/scale")
            self._wait_for_output(b"", "get", "pods", "--selector=app=scale", "--output=name")
        yield from time_and_cpu(f"delete {count} pods", cost, "s")

    def logs(self) -> Iterator[Figure]:
        expected = b"".join(b"%d\n" % number for number in range(1, LOG_LINES + 1))
        self.kubectl.start_pod("logs", pod_spec(f"seq {LOG_LINES}; {WEB_SERVER}"))
        self._wait_for_output(b"%d\n" % LOG_LINES, "logs", "logs", "--tail=1")
        with self.meter.measure() as cost:
            for _ in range(self.options.repeats):
                if self.kubectl("logs", "logs") != expected:
                    raise BenchFailed("kubectl logs did not return the lines that the pod printed")
        name = f"read {LOG_LINES:,} log lines"
        yield from time_and_cpu(name, cost, "ms", 1000 / self.options.repeats)
        self.kubectl("delete", "pod/logs")

    def _wait_for_output(self, expected: bytes, *arguments: str) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while (output := self.kubectl(*arguments)) != expected:
            if time.monotonic() > deadline:
                raise BenchFailed(f"kubectl {' '.join(arguments)} still prints {output[:80]!r}")
            time.sleep(0.25)
