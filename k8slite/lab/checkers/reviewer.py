"""The interface by which a kit takes part in the verdict on checks that are not its own. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import attrs

from k8slite.lab.base.kits import of_kits
from k8slite.lab.checkers.checker import Checker
from k8slite.lab.journal import Journal
from k8slite.lab.journal.verdict import Check, Verdict


@attrs.frozen
class Reviewer:
    """Adds what a kit knows to the verdict on any run. The judge calls its methods in this order.

    Each method leaves the verdict as it is, unless a subclass overrides it.
    """

    journal: Journal

    def explain(self, check: Check) -> Check:
        """Add the causes of a failed check."""
        return check

    def excuse(self, check: Check) -> Check:
        """Make a failed check inconclusive if the software under test may not be to blame."""
        return check

    def caveats(self, checks: Sequence[Check]) -> Iterable[str]:
        """Describe what happened besides these checks."""
        return ()

    def complete(self, verdict: Verdict, checkers: Sequence[Checker]) -> Verdict:
        """Add whatever depends on the result of the whole run."""
        return verdict

    def drawings(self) -> Mapping[str, Any]:
        """Return the data that the report's viewer draws for this kit, by its key there."""
        return {}


def reviewers_of(journal: Journal) -> list[Reviewer]:
    return [cls(journal) for cls in of_kits(Reviewer)]
