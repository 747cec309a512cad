"""Memory usage of processes as proportional set size (PSS), which divides shared pages."""

from __future__ import annotations

from pathlib import Path


def pss_bytes(pid: int) -> int:
    """The proportional set size; 0 if the process has ended or is not accessible."""
    try:
        text = Path(f"/proc/{pid}/smaps_rollup").read_text()
    except OSError:
        return 0
    for line in text.splitlines():
        if line.startswith("Pss:"):
            return int(line.split()[1]) * 1024
    return 0
