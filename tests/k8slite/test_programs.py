"""The programs of a cluster load the fault injectors only when a fault needs them."""

import subprocess
import sys

import pytest

SCRIPT = """
import sys
import k8slite.programs.supervisor, k8slite.cluster.supervision.lifecycle
print(*(name for name in sys.modules if name.startswith("k8slite.lab")))
from k8slite.programs.zygote import _load
for role in ("raftkv", "apiserver", "kubelet", "proxy"):
    _load(role)
print(*(name for name in sys.modules if name.startswith(("k8slite.lab", "netsim"))))
"""


@pytest.mark.slow
def test_a_cluster_starts_with_nothing_but_the_hooks_for_faults():
    ran = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=True)
    supervisor, zygote = (line.split() for line in ran.stdout.splitlines())
    assert not supervisor
    assert "k8slite.lab.injection.api.hook" in zygote
    for name in set(zygote) - {"k8slite.lab"}:
        assert name.startswith("k8slite.lab.injection")
        assert not name.endswith("injector")
