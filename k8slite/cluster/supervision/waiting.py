"""Explains a slow start by listing the components that are not ready, with their errors."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from k8slite.cluster.processes.logs import end_of, last_error
from k8slite.cluster.processes.supervised import SupervisedProcess
from k8slite.cluster.state.layout import Layout

SHOWN: Final = 4
"""More components than this are only counted."""
LEVELS: Final = ("warning", "error", "critical")
"""The log levels that may explain a wait. Components log as a warning what they try again."""


class Waiting:
    """Explains a slow start from what was logged after this object's creation."""

    def __init__(self, layout: Layout, components: Collection[SupervisedProcess]) -> None:
        self._layout = layout
        self._components = components
        names = ("supervisor", *(child.name for child in components))
        self._since = {name: end_of(layout.log(name)) for name in names}

    def reasons(self) -> list[str]:
        """One line for each component that was started and is not ready.

        If all are ready, the start waits for a job, which logs to the supervisor's file. The cause
        may then be in the log of any component, but so are harmless warnings.
        """
        late = [k for k in self._components if k.state in ("starting", "crashed", "paused")]
        lines = [self._line(k.name, k.last_words or self._error(k.name)) for k in late[:SHOWN]]
        if len(late) > SHOWN:
            lines.append(f"{len(late) - SHOWN} more of the components")
        if lines:
            return lines
        errors = ((name, self._error(name)) for name in self._since)
        hints = [self._line(name, error) for name, error in errors if error][:SHOWN]
        return [f"cluster setup; a log line that may be unrelated: {hint}" for hint in hints]

    def _error(self, name: str) -> str:
        return last_error(self._layout.log(name), self._since.get(name, 0), LEVELS)

    def _line(self, name: str, error: str) -> str:
        return f"{name}: {error or 'no error so far'} (see {self._layout.log(name)})"
