"""`k8slite demo`: an experiment that shows what k8slite is for."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

DESCRIPTION = """\
Start a new cluster, kill its leaders under load, and check that no acknowledged write is lost. Then
delete the cluster and print the path of the HTML report. The exit code is 0 only if all checks
pass. This runs the shipped scenario `demo`.
"""


def add_commands(commands: Any) -> None:
    parser = commands.add_parser(
        "demo",
        help="kill a temporary cluster's leaders and watch it recover",
        description=DESCRIPTION,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add(
        "--control-planes",
        type=int,
        default=3,
        metavar="N",
        help="number of control planes (default: %(default)s)",
    )
    add("--nodes", type=int, default=2, metavar="N", help="number of nodes (default: %(default)s)")
    add(
        "--runtime",
        default="auto",
        metavar="KIND",
        help="pod runtime, as for `up` (default: %(default)s)",
    )
    add(
        "--proxy",
        default="auto",
        metavar="MODE",
        help="proxy mode, as for `up` (default: %(default)s)",
    )
    kinds = parser.add_mutually_exclusive_group()
    words = "use a cluster that fails as a kubeadm HA cluster does (default)"
    kinds.add_argument("--realistic", "--default-timings", action="store_true", help=words)
    words = "use a cluster that hides failovers and has short timeouts, as `up --fast` does"
    kinds.add_argument("--fast", action="store_true", help=words)
    add(
        "--report",
        type=Path,
        metavar="DIR",
        help="directory for the report (default: a new temporary directory)",
    )
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.settings.spec import ClusterSpec
    from k8slite.demo.story import run_demo

    ClusterSpec(control_planes=arguments.control_planes, nodes=arguments.nodes)  # checks both
    up = ["--control-planes", str(arguments.control_planes), "--nodes", str(arguments.nodes)]
    up += ["--runtime", arguments.runtime, "--proxy", arguments.proxy]
    return run_demo([*up, "--fast"] if arguments.fast else up, arguments.report)
