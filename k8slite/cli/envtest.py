"""`k8slite envtest DIR`: write shims that run Go envtest suites on k8slite."""

from __future__ import annotations

import argparse
import shlex
import sys
from pathlib import Path
from typing import Any, Final

from k8slite.cli.common import add_command
from k8slite.cli.output import CommandFailed

DESCRIPTION: Final = """\
Write the programs etcd, kube-apiserver and kubectl into a directory, and print its path. With
KUBEBUILDER_ASSETS set to it, tests that use controller-runtime's envtest run on k8slite, unchanged.
The programs are shims that call this k8slite installation: rerun this command if you move it.

As in envtest, only the API server runs, unless these variables are set for the tests:
  K8SLITE_ENVTEST_CONTROLLERS=all   all controllers, a scheduler and a fake node: garbage is
                                    collected, namespaces are deleted, and pods become ready
  K8SLITE_ENVTEST_CONTROLLERS=LIST  only these controllers, as in `k8slite up --controllers`
  K8SLITE_ENVTEST_NODES=N           the number of fake nodes to run with the controllers
"""
EXAMPLES: Final = """\
examples:
  KUBEBUILDER_ASSETS=$(k8slite envtest bin/k8slite) go test ./...
  K8SLITE_ENVTEST_CONTROLLERS=garbage-collector-controller,namespace-controller go test ./...
"""


def add_commands(commands: Any) -> None:
    words = "write shims that run Go envtest suites on k8slite"
    parser = add_command(commands, "envtest", words, _run, DESCRIPTION)
    parser.epilog = EXAMPLES
    parser.add_argument(
        "directory",
        type=Path,
        metavar="DIR",
        help="directory for the shims; created if it is missing",
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="overwrite existing programs with the same names in DIR",
    )


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.host.launchers import NotOurs
    from k8slite.testing.envtest.launchers import write_launchers

    directory = arguments.directory.absolute()
    if directory.exists() and not directory.is_dir():
        raise CommandFailed(f"{directory} is not a directory")
    try:
        has_kubectl = write_launchers(directory, force=arguments.force)
    except NotOurs as error:
        raise CommandFailed(f"{error}: choose another directory, or add --force") from error
    if not has_kubectl:
        sys.stderr.write("warning: there is no kubectl, so tests that run it will fail\n")
    if sys.stdout.isatty():
        sys.stderr.write(f"Run your tests with KUBEBUILDER_ASSETS={shlex.quote(str(directory))}\n")
    print(directory)
    return 0
