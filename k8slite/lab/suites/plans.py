"""The planned tests of a suite. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import attrs


@attrs.frozen
class SuiteTest:
    """A test with the `spec` of its scenario, or with the reason why it does not apply."""

    name: str
    kind: str
    spec: Mapping[str, Any] = attrs.field(factory=dict)
    skipped: str = ""
    caveats: Sequence[str] = ()
    """What a PASS would not show."""
    propagation_delay: float = 0.0
