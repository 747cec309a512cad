"""Checks a load's latency percentiles against limits (`latency` in `expect`)."""

from __future__ import annotations

import math
from collections.abc import Sequence

from attrs import frozen

from k8slite.grammar.fields import POSITIVE_DURATION, Invalid, option
from k8slite.lab.checkers.limits.limit import Limit
from k8slite.lab.checkers.loads import Scope, error_count_text, errors_text, op_text, too_few
from k8slite.lab.checkers.windows import due_in, window_text
from k8slite.lab.journal.replies import Failure
from k8slite.lab.journal.verdict import Check, Measurement, Violation, seconds


@frozen(kw_only=True)
class Latency(Limit):
    """Limits the latency of requests, counted from when they were due."""

    kind = "latency"
    p50: float | None = option(
        POSITIVE_DURATION, "the maximum median latency", None, is_criterion=True
    )
    p90: float | None = option(
        POSITIVE_DURATION, "the maximum 90th percentile latency", None, is_criterion=True
    )
    p95: float | None = option(
        POSITIVE_DURATION, "the maximum 95th percentile latency", None, is_criterion=True
    )
    p99: float | None = option(
        POSITIVE_DURATION, "the maximum 99th percentile latency", None, is_criterion=True
    )
    p999: float | None = option(
        POSITIVE_DURATION, "the maximum 99.9th percentile latency", None, is_criterion=True
    )
    longest: float | None = option(
        POSITIVE_DURATION, "the maximum latency of any request", None, key="max", is_criterion=True
    )

    def __attrs_post_init__(self) -> None:
        if not self.quantiles:
            raise Invalid("needs a limit: p50, p90, p95, p99, p999 or max")

    @property
    def quantiles(self) -> list[tuple[str, float, float]]:
        """The name, the quantile and the limit of each limit that is given."""
        names = ("p50", "p90", "p95", "p99", "p999", "max")
        limits = (self.p50, self.p90, self.p95, self.p99, self.p999, self.longest)
        rows = zip(names, (0.5, 0.9, 0.95, 0.99, 0.999, 1.0), limits, strict=True)
        return [(name, quantile, limit) for name, quantile, limit in rows if limit is not None]

    def measure(self, scope: Scope) -> Check:
        where = f"{scope.load}{window_text(self.window)}"
        ops = due_in(scope.ops, scope.parts)
        # Neither timeouts may be left out, nor may quick refusals make slow answers look rare.
        samples = [sorted(op.end - op.t for op in ops)]
        samples.append(sorted(op.end - op.t for op in ops if op.outcome == "ok") or samples[0])
        # A request that was given up shows only a lower bound of its latency.
        given_up = (Failure.TIMEOUT, Failure.NOT_SENT)
        worst = sorted(math.inf if op.failure in given_up else op.end - op.t for op in ops)
        measured = []
        found = []
        doubt = too_few(ops, where)
        for name, quantile, most in self.quantiles if ops else ():
            value = max(_at(each, quantile) for each in samples)
            is_open = value <= most < _at(worst, quantile)
            is_bound = is_open or math.isinf(_at(worst, quantile))
            measured.append(Measurement(name, value, "seconds", most, ended=not is_bound))
            if is_open:
                doubt = (
                    f"{worst.count(math.inf):,} requests of {where} got no answer, so {name} is "
                    f"unknown: raise the load's `timeout` above {seconds(most)}"
                )
            if value > most:
                slow = [op for op in ops if op.end - op.t > most]
                text = (
                    f"{len(slow):,} of {len(ops):,} requests of {where} took over {seconds(most)}"
                )
                found.append(
                    Violation(
                        slow[0].t + most, text, [op_text(op) for op in slow[:3]], requests=slow
                    )
                )
        if ops and all(op.outcome != "ok" for op in ops):
            text = f"no request of {where} succeeded"
            found.append(Violation(ops[0].end, text, [op_text(ops[0])]))
        claim = f"requests of {where} were fast enough"
        remark = errors_text(ops)
        if remark and not found and not doubt:
            remark = f"within the limit, with {error_count_text(ops)}"
        return self.conclude(claim, found, measured, doubt, remark)


def _at(ordered: Sequence[float], quantile: float) -> float:
    return ordered[max(0, math.ceil(quantile * len(ordered) - 1e-9) - 1)]
