"""The records of an operator under test. Pure.

`records.py` has the rules for all records.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, Literal, NamedTuple


class OperatorProcess(NamedTuple):
    """A process of the operator was started or signalled, or has exited by itself."""

    t: float
    event: Literal["started", "killed", "paused", "resumed", "exited"]
    replica: int = 1
    code: int = 0
    allowed: bool = False
    """For an exit: whether it is expected, and so not a bug of the operator."""


class OperatorRequest(NamedTuple):
    """A request of the operator became known. `request` has the fields of an `ApiRequest`."""

    t: float
    arrived: float
    request: Mapping[str, Any]


class ObjectChanged(NamedTuple):
    """An object was changed by anybody, between the times `after` and `t`."""

    t: float
    after: float
    revision: int
    event: Literal["ADDED", "MODIFIED", "DELETED"]
    resource: str
    object: Mapping[str, Any]
    """The values of a Secret are replaced by digests."""
    workload: bool = False
    """Whether a manifest of the workload describes it."""


class Checkpoint(NamedTuple):
    """The operator has had its time for the step that began at `since`, and is judged now."""

    t: float
    since: float
    action: Literal["start", "apply", "delete", "restart"]
    text: str
    at_rest: bool = True
    """Whether the objects had stopped changing."""
    ignore: Sequence[str] = ()
    expected: Mapping[str, Any] = MappingProxyType({})
    """What the undisturbed runs had after this step. Empty in an undisturbed run."""
