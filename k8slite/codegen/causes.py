"""Writes the manual's tables of causes, from the lists that the checkers declare."""

from __future__ import annotations

import re
from typing import Final

from k8slite.lab.journal.diagnosis import Causes
from k8slite.lab.kits.address.causes import AddressCause
from k8slite.lab.kits.database.causes import DatabaseCause
from k8slite.lab.kits.leader.causes import ElectionCause
from k8slite.lab.kits.service.causes import ServiceCause

TABLES: Final[dict[str, type[Causes]]] = {
    "service": ServiceCause,
    "leader": ElectionCause,
    "database": DatabaseCause,
    "address": AddressCause,
}
BLOCK: Final = re.compile(r"(<!-- causes: (\w+) -->\n).*?(<!-- end -->)", re.DOTALL)


def with_causes(page: str) -> str:
    """Return the page with a table between each `<!-- causes: NAME -->` and `<!-- end -->`."""
    return BLOCK.sub(lambda found: f"{found[1]}\n{_table(TABLES[found[2]])}\n\n{found[3]}", page)


def _table(causes: type[Causes]) -> str:
    columns = 3 if any(cause.usual_fix for cause in causes) else 2
    rows = [("Cause", "What happened", "Usual fix"), ("---",) * 3]
    rows += [(f"`{cause}`", cause.evidence, cause.usual_fix) for cause in causes]
    return "\n".join(f"| {' | '.join(row[:columns])} |" for row in rows)
