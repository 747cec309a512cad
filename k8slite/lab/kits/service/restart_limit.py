"""Limits the container restarts that no fault requested (`restarts` in `expect`)."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import frozen

from k8slite.grammar.fields import NAME, at, integer, option
from k8slite.lab.checkers.windows import Expectation, intervals, window_text
from k8slite.lab.journal import AppState, Journal
from k8slite.lab.journal.verdict import Check, Measurement, Violation
from k8slite.lab.kits.service.restarts import causes_of, unrequested_restarts
from k8slite.lab.targets.apps import App, require_app


@frozen(kw_only=True)
class Restarts(Expectation):
    """Limits the restarts after crashes, failed liveness probes and OOM kills."""

    kind = "restarts"
    short = "max"
    timed = True
    most: int = option(integer(0, 10**6), "the maximum number of restarts", key="max")
    of: str = option(NAME, "an application (default: all pods)", "")

    def check_apps(self, apps: Mapping[str, App]) -> None:
        if self.of:
            with at("of"):
                require_app(apps, self.of, needs_leader=False)

    def check(self, journal: Journal) -> Check:
        pods = {pod for each in journal.of(AppState) if each.app == self.of for pod in each.pods}
        parts = intervals(journal, self.window)
        seen = [
            each
            for each in journal.derived(unrequested_restarts)
            if (each.pod in pods or not self.of) and any(a <= each.t < b for a, b in parts)
        ]
        count = "1 container restart" if len(seen) == 1 else f"{len(seen)} container restarts"
        text = f"{count} that no fault requested{window_text(self.window)}"
        found = [Violation(e.t, text, diagnoses=causes_of(seen)) for e in seen[self.most :][:1]]
        measured = [Measurement("restarts", len(seen), limit=self.most)]
        claim = f"within the limit: {text}" if seen else text
        return self.conclude(claim, found, measured, "" if parts else "its window never opened")
