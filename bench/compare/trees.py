"""Copies of the two checkouts that are compared, and the commands that run their programs.

Both are fresh copies with compiled modules, and both run with this interpreter and its libraries.
So they differ only in their source, and editing the checkout meanwhile changes nothing.
"""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Final

import attrs

from raftkv.base.python import module_command
from raftkv.bench.processes import BenchFailed, last_line

ROOT: Final = Path(__file__).resolve().parents[2]
PACKAGES: Final = ("k8slite", "raftkv", "netsim")


@attrs.frozen
class Tree:
    directory: Path

    @property
    def k8slite(self) -> list[str]:
        return self._command("k8slite.cli.main")

    @property
    def raftkv(self) -> list[str]:
        return self._command("raftkv.cli")

    def _command(self, module: str) -> list[str]:
        return ["env", f"PYTHONPATH={self.directory}", *module_command(module)]


def copy_commit(commit: str, directory: Path) -> Tree:
    """Copy the files of a commit. Raises BenchFailed."""
    archive = ["git", "-C", str(ROOT), "archive", "--end-of-options", commit, *PACKAGES]
    packed = _output(archive, f"cannot read the commit {commit!r} in {ROOT}")
    directory.mkdir()
    _output(["tar", "-xC", str(directory)], f"cannot unpack {commit!r}", packed)
    return _compiled(directory)


def copy_checkout(directory: Path) -> Tree:
    """Copy the working tree, including uncommitted changes. Raises BenchFailed."""
    for name in PACKAGES:
        shutil.copytree(ROOT / name, directory / name, ignore=shutil.ignore_patterns("__pycache__"))
    return _compiled(directory)


def _compiled(directory: Path) -> Tree:
    _output(module_command("compileall", "-q", "-j0", str(directory)), "a module does not compile")
    return Tree(directory)


def _output(command: list[str], failure: str, given: bytes = b"") -> bytes:
    done = subprocess.run(command, input=given, capture_output=True, check=False)
    if done.returncode:
        raise BenchFailed(f"{failure}: {last_line(done.stderr or done.stdout)}")
    return done.stdout
