"""Configures the Python command line and garbage collector for this project's processes."""

from __future__ import annotations

import atexit
import gc
import sys


def collect_less_often() -> None:
    """Make garbage collection less frequent. Call it from entry points.

    Imports make many objects and little garbage, and looking for cycles at
    Python's usual pace takes a tenth of their time. Freeing them all at the exit takes a quarter
    of a short command's, so that is left to the kernel."""
    gc.set_threshold(20_000, 20, 50)
    atexit.register(gc.freeze)


def collect_at_exit() -> None:
    """Free all objects at the exit after all. A user's code may rely on that to flush its files."""
    atexit.unregister(gc.freeze)


def module_command(module: str, *arguments: str) -> list[str]:
    """Build a `python -m MODULE` command that imports nothing from the working directory.

    Without `-P`, a user's `json.py` or `k8slite/` would be found before the real one.
    """
    return [sys.executable, "-P", "-m", module, *arguments]
