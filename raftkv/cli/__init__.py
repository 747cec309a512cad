"""The `raftkv` command."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from raftkv.base.python import collect_less_often

__all__ = ["main"]

INTERRUPTED = 130


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command. Returns the exit code."""
    if (system := sys.platform) != "linux":
        sys.stderr.write(
            f"error: raftkv is Linux only, and this is {system}: use the Dockerfile in "
            "examples/container in the source tree, or a Linux VM.\n"
        )
        return 1
    try:
        if sys.argv[1:2] == ["serve"]:
            # The following imports take a third of a second, during which this process would slow
            # down other members on the same machine.
            from raftkv.base.linux.timeslice import set_low_priority

            set_low_priority(True)
        elif argv is None:
            collect_less_often()
        from raftkv.cli import command

        return command.main(argv)
    except KeyboardInterrupt:
        if argv is None:
            import signal

            # Python prints a traceback if another Ctrl-C interrupts its own shutdown.
            signal.signal(signal.SIGINT, signal.SIG_DFL)
        return INTERRUPTED
