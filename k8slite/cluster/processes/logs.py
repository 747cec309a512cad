"""Log files of processes: lines of JSON, with rotation."""

from __future__ import annotations

import json
import logging
import logging.handlers
import time
from pathlib import Path
from typing import Any, Final

from k8slite.cluster.processes.reports import SUFFIX, ReportFile
from raftkv.base.reports import LISTENERS

LOG_BYTES: Final = 16 * 1024 * 1024
TAIL_BYTES: Final = 64 * 1024


class JsonLines(logging.Formatter):
    """Formats records as JSON: time, level, component, logger, message, and an optional error."""

    def __init__(self, component: str) -> None:
        super().__init__()
        self._component = component

    def format(self, record: logging.LogRecord) -> str:
        stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        line: dict[str, Any] = {
            "time": f"{stamp}.{int(record.msecs):03d}Z",
            "level": record.levelname.lower(),
            "component": self._component,
            "logger": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info:
            line["error"] = self.formatException(record.exc_info)
        return json.dumps(line, ensure_ascii=False)


def open_log(component: str, path: Path) -> None:
    """Send all log records of this process to the file, and its reports to one beside it.

    Raises OSError.
    """
    handler = logging.handlers.RotatingFileHandler(
        path, maxBytes=LOG_BYTES, backupCount=1, encoding="utf-8", errors="replace"
    )
    handler.setFormatter(JsonLines(component))
    root = logging.getLogger()
    root.handlers[:] = [handler]
    if root.level != logging.INFO:  # setting it writes to every logger, which unshares their memory
        root.setLevel(logging.INFO)
    LISTENERS[:] = [ReportFile(path.with_suffix(SUFFIX))]


def end_of(path: Path) -> int:
    """The length of a log; 0 if it does not exist."""
    try:
        return path.stat().st_size
    except OSError:
        return 0


def last_error(path: Path, since: int = 0, levels: tuple[str, ...] = ("error", "critical")) -> str:
    """The last message of these levels in a log after `since` bytes, or ""."""
    try:
        with open(path, "rb") as file:
            size = file.seek(0, 2)
            start = since if since <= size else 0  # it was rotated meanwhile
            file.seek(max(start, size - TAIL_BYTES))
            lines = file.read().splitlines()
    except OSError:
        return ""
    for line in reversed(lines):
        try:
            record = json.loads(line)
            if record["level"] in levels:
                text = str(record["message"])
                if record.get("error"):  # tracebacks of exception groups end with frames
                    error_lines = (line.strip(" |+-") for line in record["error"].splitlines())
                    text += f": {[line for line in error_lines if line][-1]}"
                return text
        except (ValueError, LookupError, TypeError):
            continue  # output of the interpreter, or a partial line
    return ""
