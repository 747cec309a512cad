"""The finding of each service test. Pure."""

from __future__ import annotations

import attrs

from k8slite.grammar.fields import duration_text
from k8slite.lab.journal.verdict import Check, Result
from k8slite.lab.kits.service.suite.scenarios import QUESTIONS
from k8slite.lab.suites.shared import results


@attrs.frozen
class ServiceRow(results.Row):
    subject = "service"
    questions = QUESTIONS

    @property
    def finding(self) -> str:
        if self.result is Result.PASS and self.test.kind == "dependency":
            has_failed = self.verdict.check("serving/http").remark
            text = "it recovered" if has_failed else "no request failed"
            return f"{text}, and no container restarted"
        return super().finding

    def _text_of(self, check: Check) -> str:
        text = check.text.replace("requests of http", "requests")
        if self.test.propagation_delay and check.group == "expect":
            text += f" (propagation delay: {duration_text(self.test.propagation_delay)})"
        return text
