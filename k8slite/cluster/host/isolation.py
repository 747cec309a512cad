"""Checks whether nodes can have hosts of their own, and a network from an add-on."""

from __future__ import annotations

import shutil
from pathlib import Path

from k8slite.cluster.host import user_namespace
from k8slite.cluster.host.problem import Problem
from k8slite.cluster.host.requirements import install_command


def tools_problem() -> Problem | None:
    if shutil.which("nsenter"):
        return None
    return Problem("nsenter is not installed", install_command("util-linux"))


def boot_problem(directory: Path) -> Problem | None:
    """Boot an isolated host on the directory's file system, and return why that fails."""
    failure = user_namespace.try_in_cluster(directory, _boot)
    return Problem(f"an isolated node cannot boot: {failure}") if failure else None


def _boot(scratch: str) -> None:
    from k8slite.kubelet.cleanup import cleanup
    from k8slite.kubelet.host.isolated import IsolatedHost

    try:
        IsolatedHost(Path(scratch), "trial").boot()
    finally:
        cleanup(scratch)


def plugins_problem() -> Problem | None:
    from k8slite.kubelet.host.install import find_reference_plugins

    if find_reference_plugins():
        return None
    what = "nodes lack the reference CNI plugins, which add-ons such as Flannel need"
    return Problem(what, install_command("containernetworking-plugins"))
