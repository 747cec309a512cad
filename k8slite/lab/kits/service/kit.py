"""What the service kit adds to the engine."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from attrs import evolve

from k8slite.lab.checkers.checker import Checker
from k8slite.lab.checkers.crashes import crashes
from k8slite.lab.checkers.limits.limit import Limit
from k8slite.lab.checkers.reviewer import Reviewer
from k8slite.lab.journal import LoadStarted
from k8slite.lab.journal.verdict import Check, Result, Verdict
from k8slite.lab.kits.leader.causes import exited_without_lease
from k8slite.lab.kits.service.checks import Restarts, Serving
from k8slite.lab.kits.service.explaining import diagnosed, own_causes
from k8slite.lab.kits.service.notes import pass_notes, shutdown_notes
from k8slite.lab.kits.service.restarts import causes_of, unrequested_restarts


class ServiceReviewer(Reviewer):
    """Finds the causes of failed requests and restarts, and the flaws that failed no check."""

    def explain(self, check: Check) -> Check:
        return diagnosed(check, self.journal)

    def caveats(self, checks: Sequence[Check]) -> list[str]:
        """Describe the restarts that no fault requested, unless a check quotes their crash."""
        journal = self.journal
        quoted = {e.pod for e in journal.derived(crashes) if any(e.text in c.text for c in checks)}
        restarts = (
            restart
            for restart in journal.derived(unrequested_restarts)
            if restart.pod not in quoted
            and not exited_without_lease(journal, restart.pod, restart.t)
        )
        return [each.text for each in causes_of(restarts)]

    def complete(self, verdict: Verdict, checkers: Sequence[Checker]) -> Verdict:
        violations = (check.violation for check in verdict.checks if check.violation)
        told = {diagnosis.cause for violation in violations for diagnosis in violation.diagnoses}
        flaws = list(shutdown_notes(self.journal, told))
        errors: list[str] = []
        if verdict.result is Result.PASS:
            errors += self._unlimited_errors(checkers)
            flaws += pass_notes(self.journal)
        return evolve(verdict, flaws=tuple(flaws), caveats=[*errors, *verdict.caveats, *flaws])

    def _unlimited_errors(self, checkers: Sequence[Checker]) -> Iterator[str]:
        """Describe a Service's avoidable errors, if the run passes because nothing limits them."""
        journal = self.journal
        limited = {load for e in checkers if isinstance(e, Limit) for load in e.loads(journal)}
        for load in (each for each in journal.of(LoadStarted) if each.load not in limited):
            for cause in own_causes(journal, load)[:1]:
                count = f"{cause.requests:,} of {len(journal.ops[load.load]):,} requests"
                yield f"{count} of {load.load} failed without an `errors` limit: {cause.text}"


KIT: Final = (Serving, Restarts, ServiceReviewer)
