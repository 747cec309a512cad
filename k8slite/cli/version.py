"""`k8slite version`: print the versions of k8slite, Kubernetes and Python."""

from __future__ import annotations

import argparse
import platform
from typing import Any

from k8slite.cli.common import add_command, add_output
from k8slite.cli.output import print_json
from raftkv.base.version import VERSION


def add_commands(commands: Any) -> None:
    words = "show the versions of k8slite, Kubernetes and Python"
    add_output(add_command(commands, "version", words, _run))


def own_version() -> str:
    """The version of k8slite."""
    return VERSION


def _run(arguments: argparse.Namespace) -> int:
    from k8slite.api.version import VERSION as KUBERNETES

    versions = {
        "k8slite": own_version(),
        "kubernetes": KUBERNETES["gitVersion"].partition("+")[0],
        "python": platform.python_version(),
    }
    if arguments.output == "json":
        print_json(versions)
        return 0
    for name, version in versions.items():
        print(f"{name} {version}")
    return 0
