"""Protects credentials that a command prints into a file."""

from __future__ import annotations

import contextlib
import os
import stat
import sys


def make_output_private() -> None:
    """If the shell has redirected standard output to a file, let only its owner read that file."""
    with contextlib.suppress(OSError):  # another user's file, or a file system without permissions
        fd = sys.stdout.fileno()
        mode = os.fstat(fd).st_mode
        if stat.S_ISREG(mode):
            os.fchmod(fd, mode & 0o700)
