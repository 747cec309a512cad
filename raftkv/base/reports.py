"""Lets components report what they do as structured records, such as elections and checksums.

Experiments judge these records, so that nobody has to parse logs. Without a listener a report costs
one call. docs/reference/journal-records.md lists the events.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

LISTENERS: Final[list[Callable[[str, dict[str, Any]], None]]] = []
"""Each is called with the event and its fields, in the reporting task. It must not raise."""


def report(event: str, **fields: object) -> None:
    """Send an event to this process's listeners. Field values are numbers or strings."""
    for listener in LISTENERS:
        listener(event, fields)
