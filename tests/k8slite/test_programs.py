"""The programs of a cluster load fault injectors and large libraries only when they are needed."""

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
LOADED_LATE = """
import sys
from k8slite.cluster.forked.components import MODULES, load
for role in MODULES.keys() - {"etcd"}:
    load(role)
print(*(name for name in sys.modules if name.startswith("google.protobuf")))
"""
DRY_RUN = """
import sys
from k8slite.cli.main import main
main(["chaos", "run", "leader-kill", "--dry-run"])
print(*sys.modules)
"""
CLEANUP = "import sys, k8slite.kubelet.cleanup; print(*sys.modules)"


def test_the_cleanup_before_each_start_needs_no_event_loop():
    ran = subprocess.run([sys.executable, "-c", CLEANUP], capture_output=True, check=True)
    assert b"trio" not in ran.stdout.split()


@pytest.mark.long
@pytest.mark.slow
def test_a_cluster_starts_without_the_libraries_for_cel():
    ran = subprocess.run([sys.executable, "-c", LOADED_LATE], capture_output=True, check=True)
    assert ran.stdout.split() == []


@pytest.mark.long
@pytest.mark.slow
def test_a_cluster_starts_with_nothing_but_the_hooks_for_faults():
    ran = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=True)
    supervisor, zygote = (line.split() for line in ran.stdout.splitlines())
    assert not supervisor
    assert "k8slite.lab.injection.api.hook" in zygote
    for name in set(zygote) - {"k8slite.lab"}:
        assert name.startswith("k8slite.lab.injection")
        assert not name.endswith("injector")


def test_a_dry_run_imports_no_runner():
    ran = subprocess.run([sys.executable, "-c", DRY_RUN], capture_output=True, check=True)
    assert b"is valid" in ran.stdout
    assert b"k8slite.lab.runner" not in ran.stdout
