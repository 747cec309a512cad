"""Tests of what this machine's kernel may lack: IPVS, SCTP, control groups of version 2, swap.

Debian's kernel boots from this machine's files in a virtual machine, and runs the quickest
important ones. `docs/testing.md` says how to run all.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
PATIENCE_SECONDS = 3000
"""It needs three minutes of a processor, and beside the other lanes it may get a tenth of one."""
FILES = ("tests/k8slite/proxy/test_kernel.py", "tests/k8slite/kubelet/test_limits.py")
TESTS = "(ipvs and (ipv6 or who_a_pod_sees)) or (iptables and sctp) or runc"


@pytest.mark.long
# Not the marker `root`: it changes nothing outside of the guest, so it needs no serial lane.
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.tool("qemu-system-x86_64")
@pytest.mark.tool("apt-get")
@pytest.mark.tool("runc")
def test_on_a_stock_kernel() -> None:
    pytest_there = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--color=no"]
    done = subprocess.run(
        [ROOT / ".ci/kernel-vm", *pytest_there, *FILES, "-k", TESTS],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=PATIENCE_SECONDS,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    assert "7 passed" in done.stdout, done.stdout
