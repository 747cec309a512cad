"""In a container that has only its own part of the cgroups mounted, as Docker does it."""

import os
import subprocess
import sys

import pytest

from k8slite.kubelet.runtime.local.oci import cgroups

pytestmark = [pytest.mark.root, pytest.mark.machine]

PROGRAM = """
import os
from k8slite.lab.injection.processes.pods.stress import _groups_of
print(*_groups_of(os.getpid()))
"""


def test_a_stressor_finds_the_cgroup_of_its_pod():
    tree = cgroups.BASE if cgroups.is_one_tree() else cgroups.BASE / "memory"
    container = f"k8slite-container-{os.getpid()}"
    script = f"""
        mkdir -p {tree}/{container}/pod; mount --bind {tree}/{container} {tree}
        echo $$ >{tree}/pod/cgroup.procs; exec "$@"
    """
    try:
        command = ["unshare", "--mount", "sh", "-ec", script, "sh", sys.executable, "-c", PROGRAM]
        assert f"{tree}/pod" in subprocess.check_output(command, text=True).split()
    finally:
        cgroups.remove_groups(container)
