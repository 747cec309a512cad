"""Observes cases as an ordinary user with subordinate IDs, in a child process of root's.

Root writes the child's ID maps, as newuidmap would, so the host needs no entry in /etc/subuid.
"""

from __future__ import annotations

import ctypes
import os
import pickle
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import trio

from tests import ordinary
from tests.k8slite.kubelet.image_cases.cases import Case
from tests.k8slite.kubelet.image_cases.observe import Facts, observe

ID_MAP = f"0 {ordinary.UID} 1\n1 200000 65536\n"
CLONE_NEWUSER = 0x10000000


def observe_unprivileged(kind: str, cases: Sequence[Case]) -> list[Facts]:
    home = ordinary.make_home()
    command = [*ordinary.as_user(), sys.executable, "-m", __name__]
    pipe = subprocess.PIPE
    try:
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, cwd=ordinary.PROJECT) as child:
            assert child.stdout is not None
            assert child.stdout.readline() == b"unshared\n"
            for name in ("uid_map", "gid_map"):
                Path(f"/proc/{child.pid}/{name}").write_text(ID_MAP)
            output, _ = child.communicate(pickle.dumps((kind, cases, home)))
        assert child.returncode == 0
        found: list[Facts] = pickle.loads(output)
        return found
    finally:
        shutil.rmtree(home)


def main() -> None:
    assert ctypes.CDLL(None).unshare(CLONE_NEWUSER | ordinary.CLONE_NEWNS) == 0
    os.write(1, b"unshared\n")
    kind, cases, home = pickle.load(sys.stdin.buffer)
    os.umask(0o077)  # it must have no effect
    pickle.dump(trio.run(observe, kind, cases, home / "node"), sys.stdout.buffer)


if __name__ == "__main__":
    main()
