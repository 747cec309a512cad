"""The cause of an availability failure, with its usual fix. Pure."""

from __future__ import annotations

from typing import Any

from attrs import frozen


@frozen
class Diagnosis:
    """Why requests failed or a workload stayed down, according to the journal."""

    cause: str
    """A stable identifier, such as `terminatingPod`. docs/checks.md lists them."""
    text: str
    fix: str = ""
    depends_on_speed: bool = False
    """Whether a busy machine can bring it about."""
    requests: int = 0
    """How many of the offending requests it explains."""

    def to_json(self) -> dict[str, Any]:
        return {"cause": self.cause, "text": self.text, "fix": self.fix, "requests": self.requests}
