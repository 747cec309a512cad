"""`k8slite kind DIR`: write a `kind` shim that creates k8slite clusters."""

from __future__ import annotations

import argparse
import shlex
import sys
from pathlib import Path
from typing import Any, Final

from k8slite.cli.common import add_command
from k8slite.cli.output import CommandFailed

DESCRIPTION: Final = """\
Write a shim named kind into a directory, and print the directory's path. With that directory on
your PATH, scripts that call kind get k8slite clusters and do not need Docker. The shim calls this
k8slite installation: rerun this command if you move it.

Unlike `k8slite up`, the shim adds the context kind-NAME to your kubeconfig, and removes it when
it deletes the cluster.
"""
EXAMPLES: Final = """\
examples:
  export PATH=$(k8slite kind ~/.local/k8slite):$PATH
  kind create cluster --config kind.yaml
  k8slite status --name kind
"""


def add_commands(commands: Any) -> None:
    words = "write a `kind` shim that runs kind scripts on k8slite"
    parser = add_command(commands, "kind", words, _run, DESCRIPTION)
    parser.epilog = EXAMPLES
    parser.add_argument(
        "directory",
        type=Path,
        metavar="DIR",
        help="directory for the shim; created if it is missing",
    )
    parser.add_argument(
        "--force", action="store_true", help="overwrite an existing kind program in DIR"
    )


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.host.launchers import NotOurs, exec_line, write_scripts
    from raftkv.base.python import module_command

    directory = arguments.directory.absolute()
    if directory.exists() and not directory.is_dir():
        raise CommandFailed(f"{directory} is not a directory")
    script = exec_line(module_command("k8slite.cli.kind.program"))
    try:
        write_scripts(directory, "kind", {"kind": script}, force=arguments.force)
    except NotOurs as error:
        raise CommandFailed(f"{error}: choose another directory, or add --force") from error
    if sys.stdout.isatty():
        sys.stderr.write(f'To use it: export PATH={shlex.quote(str(directory))}:"$PATH"\n')
    print(directory)
    return 0
