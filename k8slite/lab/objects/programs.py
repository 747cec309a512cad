"""Finds the programs that tests run, such as kubectl."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path


def find_program(name: str) -> str | None:
    """The path of a program, on PATH or beside the Python interpreter; None if it is missing."""
    return shutil.which(name) or shutil.which(name, path=str(Path(sys.executable).parent))
