"""The command `k8slite proxy cleanup`. The removal of rules is tested in test_kernel.py."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.root, pytest.mark.tool("iptables")]


def test_here() -> None:
    """This includes rules that another proxy has left."""
    script = f"""
iptables -t nat -N KUBE-OLD
iptables -t nat -A OUTPUT -p tcp -m comment --comment "a b" -j KUBE-OLD
{sys.executable} -m k8slite.cli.main proxy cleanup --here && iptables-save
"""
    command = ["unshare", "--net", "sh", "-ec", script]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("here: the rules for Services are removed\n")
    assert "KUBE" not in done.stdout


def test_no_such_cluster() -> None:
    command = [sys.executable, "-m", "k8slite.cli.main", "proxy", "cleanup", "--name", "nowhere"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "there is no cluster 'nowhere'" in done.stderr
