"""`k8slite demo`: an experiment that shows what k8slite is for."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

__all__ = ["add_commands"]

DESCRIPTION = """\
Start a new cluster, kill its leaders under load, check that no acknowledged write is lost, delete
it, and print the path of the report. The exit code is 0 only if all checks succeed. This is the
scenario `demo` of `k8slite chaos run`.
"""


def add_commands(commands: Any) -> None:
    parser = commands.add_parser(
        "demo",
        help="start a cluster, kill its leaders, check that it recovers, delete it",
        description=DESCRIPTION,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--control-planes", type=int, default=3, metavar="N", help="default: %(default)s")
    add("--nodes", type=int, default=2, metavar="N", help="default: %(default)s")
    add("--runtime", default="auto", metavar="KIND", help="as for `up` (default: %(default)s)")
    add("--proxy", default="auto", metavar="MODE", help="as for `up` (default: %(default)s)")
    add(
        "--default-timings",
        action="store_true",
        help="use the slower timeouts of Kubernetes instead of those of `up --fast`",
    )
    add("--report", type=Path, metavar="DIR", help="default: a new temporary directory")
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    from k8slite.cluster.spec import ClusterSpec
    from k8slite.demo.story import run_demo

    ClusterSpec(control_planes=arguments.control_planes, nodes=arguments.nodes)  # checks both
    up = ["--control-planes", str(arguments.control_planes), "--nodes", str(arguments.nodes)]
    up += ["--runtime", arguments.runtime, "--proxy", arguments.proxy]
    return run_demo(up if arguments.default_timings else [*up, "--fast"], arguments.report)
