"""Writes the three programs that envtest looks for in $KUBEBUILDER_ASSETS."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path
from typing import Final

from k8slite.cluster.host.launchers import exec_line, is_launcher, write_scripts
from raftkv.base.python import module_command

HELP: Final = """\
case $1 in -h | --help)
    echo "A server of k8slite, for envtest: see 'k8slite envtest --help'."
    exit
esac
"""
"""envtest asks for the help at every start, so it is given without starting Python."""
NO_KUBECTL: Final = """\
echo "kubectl is not installed: pip install 'k8slite[kubectl]', and run 'k8slite envtest' again" >&2
exit 127
"""


def write_launchers(directory: Path, *, force: bool = False) -> bool:
    """Write the launcher scripts, and return whether kubectl was found.

    Raises NotOurs if that would overwrite another program, or OSError.
    """
    kubectl = _find_kubectl(directory)
    scripts = {
        "etcd": HELP + exec_line(module_command("k8slite.testing.envtest.etcd")),
        "kube-apiserver": HELP + exec_line(module_command("k8slite.testing.envtest.apiserver")),
        "kubectl": exec_line([kubectl]) if kubectl else NO_KUBECTL,
    }
    write_scripts(directory, "envtest", scripts, force=force)
    return bool(kubectl)


def _find_kubectl(directory: Path) -> str:
    """Find a real kubectl, skipping `directory` so that the launcher never runs itself."""
    for place in (*os.get_exec_path(), str(Path(sys.executable).parent)):
        found = shutil.which("kubectl", path=place or ".")
        if found and Path(place).resolve() != directory.resolve() and not is_launcher(Path(found)):
            return os.path.abspath(found)
    return ""
