"""Checks a load's error rate against a limit (`errors` in `expect`)."""

from __future__ import annotations

from attrs import frozen

from k8slite.grammar.fields import PERCENT, option
from k8slite.lab.checkers.limits.limit import Limit
from k8slite.lab.checkers.loads import Scope, common_errors, op_text, too_few
from k8slite.lab.checkers.windows import due_in, window_text
from k8slite.lab.journal import measures
from k8slite.lab.journal.verdict import Check, Measurement, Violation


@frozen(kw_only=True)
class Errors(Limit):
    """Limits the share of requests that failed or got no answer."""

    kind = "errors"
    short = "max"
    share: float = option(PERCENT, "the maximum error rate, such as 1%", key="max")

    def measure(self, scope: Scope) -> Check:
        where = f"{scope.load}{window_text(self.window)}"
        ops = due_in(scope.ops, scope.parts)
        failed = [op for op in ops if op.outcome != "ok"]
        measured = (
            [Measurement(measures.ERRORS, len(failed) / len(ops), "share", self.share)]
            if ops
            else []
        )
        text = f"{len(failed):,} of {len(ops):,} requests of {scope.load} failed"
        text += window_text(self.window)
        found = []
        if measured and not measured[0].holds:
            text += f" ({common_errors(failed)})"
            found.append(
                Violation(failed[0].end, text, [op_text(op) for op in failed[:3]], requests=failed)
            )
        elif failed:
            text = f"within the limit: {text}"
        return self.conclude(text, found, measured, too_few(ops, where))
