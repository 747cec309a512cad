"""Deletes a temporary cluster even if the process that made it is killed.

A shell in a session of its own waits on a pipe. If the pipe is closed before the word "done"
arrives, its owner has died, and the shell becomes `python -m k8slite.cluster.launcher.janitor`.
"""

from __future__ import annotations

import contextlib
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from k8slite.cluster.launcher import stop
from k8slite.cluster.state.layout import Layout
from k8slite.pinned_code import CodeChanged
from raftkv.base.python import module_command

_WAIT: Final = 'read word; [ "$word" = done ] || exec "$@"'


@contextlib.contextmanager
def deleted_if_killed(name: str, layout: Layout) -> Iterator[None]:
    """Ensure that the cluster is deleted if the block is killed or interrupted. Raises OSError."""
    delete = module_command("k8slite.cluster.launcher.janitor", name, str(layout.root))
    janitor = subprocess.Popen(
        ["/bin/sh", "-c", _WAIT, "k8slite-janitor", *delete],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    word = b"done\n"
    try:
        yield
    except KeyboardInterrupt:
        if layout.is_ours():  # Ctrl-C has cut the block's own cleanup short
            word = b"delete\n"
        raise
    finally:
        janitor.communicate(word)


def delete_now(name: str, layout: Layout) -> None:
    """Delete a cluster, in a new process if an upgrade has replaced our code. Raises CannotEnd."""
    try:
        stop.delete_temporary(name, layout)
    except stop.CannotEnd as error:
        if not isinstance(error.__cause__, CodeChanged):
            raise
        command = module_command("k8slite.cluster.launcher.janitor", name, str(layout.root))
        if subprocess.run(command, capture_output=True, check=False).returncode:
            raise


def main(name: str, root: str) -> None:
    layout = Layout(Path(root))
    if layout.is_ours():
        stop.delete_temporary(name, layout)


if __name__ == "__main__":
    main(*sys.argv[1:])
