"""IPVS tests for machines whose kernel lacks it: they run on Debian's kernel in a virtual machine.

The machine boots from this machine's files and runs the quickest important tests of
`test_kernel.py`. To run all of them: `.ci/kernel-vm .venv/bin/python -m pytest -q tests/proxy -k
ipvs`.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from k8slite.proxy.ipvs import BALANCER

ROOT = Path(__file__).parents[2]
PATIENCE_SECONDS = 900
TESTS = "ipvs and (ipv6 or who_a_pod_sees)"


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.tool("qemu-system-x86_64")
@pytest.mark.tool("apt-get")
@pytest.mark.skipif(BALANCER.exists(), reason="this kernel has IPVS: test_kernel.py has tried it")
def test_services_by_ipvs() -> None:
    pytest_there = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--color=no"]
    done = subprocess.run(
        [ROOT / ".ci/kernel-vm", *pytest_there, "tests/proxy/test_kernel.py", "-k", TESTS],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=PATIENCE_SECONDS,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    assert "2 passed" in done.stdout, done.stdout
