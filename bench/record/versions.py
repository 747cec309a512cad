"""Identifies what a recording measures: the checkout's code, and the peers' programs."""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from raftkv.base.programs import is_missing
from raftkv.bench.processes import BenchFailed

ETCD_MIN: Final = (3, 5)
MEASURED: Final = ("k8slite", "raftkv", "netsim", "requirements.lock")


def source_digest() -> str:
    """Hash the measured code, so that committing results or docs does not outdate a recording."""
    return hashlib.sha256(_output("git", "ls-tree", "HEAD", *MEASURED).encode()).hexdigest()[:16]


def check_committed() -> None:
    if changes := _output("git", "status", "--porcelain", "--", *MEASURED, "bench/record"):
        raise BenchFailed(f"commit these changes first, or use --trial:\n{changes.rstrip()}")


def check_installed() -> None:
    """Check that benchmarks, which ignore the working directory, would import this checkout."""
    found = _output(sys.executable, "-P", "-c", "import raftkv; print(raftkv.__path__[0])").strip()
    if not os.path.samefile(found, "raftkv"):
        raise BenchFailed(f"this Python would measure {found}; run `make figures` instead")


def select_programs(names: Iterable[str]) -> dict[str, str]:
    """Return each program's version, and set $ETCD. Raises BenchFailed with all that is missing."""
    found, problems = {}, []
    for name in dict.fromkeys(names):
        try:
            if name == "etcd":
                os.environ["ETCD"], found[name] = _find_etcd()
            else:
                found[name] = _version(name)
        except BenchFailed as error:
            problems.append(str(error))
    if problems:
        raise BenchFailed("\n".join([*problems, "See bench/README.md#recording-the-tables."]))
    return found


def put_etcd_on_path(directory: Path) -> None:
    """Link to $ETCD from the front of the PATH, which is where upstream clusters look for etcd."""
    program = Path(shutil.which(os.environ["ETCD"]) or os.environ["ETCD"]).resolve()
    directory.mkdir(parents=True, exist_ok=True)
    link = directory / "etcd"
    link.unlink(missing_ok=True)
    link.symlink_to(program)
    os.environ["PATH"] = os.pathsep.join([str(directory.resolve()), *os.get_exec_path()])


def _find_etcd() -> tuple[str, str]:
    """Search the whole PATH, because the tests' older etcd may come first."""
    chosen = os.environ.get("ETCD")
    paths = [chosen] if chosen else [shutil.which("etcd", path=p) for p in os.get_exec_path()]
    too_old = ""
    for path in dict.fromkeys(filter(None, paths)):
        version = _version(path)
        if tuple(map(int, version.split("."))) >= ETCD_MIN:
            return path, version
        too_old += f"; {path} is {version}"
    raise BenchFailed(f"etcd 3.5 or later must be in $ETCD or on the PATH{too_old}")


def _version(program: str) -> str:
    if found := re.search(r"\d+\.\d+\.\d+", _output(program, "--version")):
        return found[0]
    raise BenchFailed(f"`{program} --version` printed no version")


def _output(*command: str) -> str:
    try:
        ran = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        if isinstance(error, OSError) and is_missing(command[0], error):
            raise BenchFailed(f"{command[0]} is not on the PATH") from None
        raise BenchFailed(f"cannot run {command[0]}: {error}") from None
    if ran.returncode:
        raise BenchFailed(f"`{' '.join(command)}` failed: {ran.stderr.strip()}")
    return ran.stdout
