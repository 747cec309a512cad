"""The entry point of `k8slite`. It imports the rest when called, so that Ctrl-C always works."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from typing import Final

from k8slite.cli.verdict_commands import INTERNAL_ERROR, describe_crash, gives_verdict
from raftkv.base.python import collect_less_often

INTERRUPTED: Final = 130


def main(arguments: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code."""
    if (system := sys.platform) != "linux":
        sys.stderr.write(
            f"error: k8slite is Linux only, and this is {system}: use the Dockerfile in "
            "examples/container in the source tree, or a Linux VM.\n"
        )
        return 1
    try:
        if arguments is None:
            prepare_process()
        from k8slite.cli import command

        return command.main(arguments)
    except KeyboardInterrupt:
        if arguments is None:
            import signal

            # Python prints a traceback if another Ctrl-C interrupts its own shutdown.
            signal.signal(signal.SIGINT, signal.SIG_DFL)
        return INTERRUPTED
    except Exception as error:
        if not gives_verdict(sys.argv[1:] if arguments is None else arguments):
            raise
        sys.stderr.write(f"error: {describe_crash(error)}\n")
        return INTERNAL_ERROR


def prepare_process() -> None:
    """Set up this process's encoding and umask.

    UTF-8 is used in every locale, so that paths mean the same here as in the cluster's processes.
    The user's umask is kept unless it would lock us out of our own files.
    """
    if sys.getfilesystemencoding() != "utf-8" and "utf8" not in sys._xoptions:
        os.execv(sys.executable, [sys.executable, "-Xutf8", *sys.orig_argv[1:]])
    collect_less_often()
    os.umask(os.umask(0o077) & 0o077)


if __name__ == "__main__":
    sys.exit(main())
