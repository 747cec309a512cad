"""What the audit policy has decided for a request. Pure."""

from __future__ import annotations

from attrs import frozen


@frozen
class Decision:
    """The audit level of a request, and the stages to omit."""

    level: str
    omit_stages: frozenset[str] = frozenset()
    omit_managed_fields: bool = False

    @property
    def logs_request(self) -> bool:
        return self.level in ("Request", "RequestResponse")

    @property
    def logs_response(self) -> bool:
        return self.level == "RequestResponse"
