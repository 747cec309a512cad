"""The installed package contains everything that the checkout does."""

from __future__ import annotations

import os
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

ROOT = Path(__file__).parents[1]


def test_a_wheel_holds_every_file_of_the_packages(tmp_path: Path) -> None:
    build = (sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "--no-build-isolation")
    subprocess.run((*build, "-w", str(tmp_path), str(ROOT)), check=True)
    with zipfile.ZipFile(next(tmp_path.glob("*.whl"))) as wheel:
        packed = set(wheel.namelist())
        wheel.extractall(tmp_path / "site")
    kept = subprocess.run(
        ("git", "ls-files", "k8slite", "raftkv", "netsim", "bench"),
        cwd=ROOT,
        stdout=subprocess.PIPE,
        text=True,
    ).stdout.split()
    assert set(kept) <= packed

    # With -S the checkout, which a .pth file names, is not on the path.
    path = os.pathsep.join([str(tmp_path / "site"), sysconfig.get_path("purelib")])
    command = (sys.executable, "-S", "-m", "bench.promises", "--help")
    told = subprocess.check_output(command, cwd=tmp_path, env={**os.environ, "PYTHONPATH": path})
    assert told.startswith(b"usage: python -m bench.promises")
