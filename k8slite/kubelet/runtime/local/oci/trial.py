"""Finds out whether the OCI runtime can create a container here, without a cluster or an image."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Final

from k8slite.kubelet.ids import own_ids
from k8slite.kubelet.runtime.interface import ContainerConfig, Identity
from k8slite.kubelet.runtime.local.oci import cgroups
from k8slite.kubelet.runtime.local.oci.bundle import make_bundle
from k8slite.kubelet.runtime.local.oci.rootless import adapt
from raftkv.base.linux.syscalls import MNT_DETACH, libc

PATIENCE_SECONDS: Final = 30.0


def try_container(binary: str, directory: Path) -> None:
    """Create a container like a pod's from the empty `directory/rootfs`, and delete it.

    The caller is a child process with namespaces of its own. Raises OSError.
    """
    own_ids.cache_clear()  # the parent may have asked, outside of the user namespace
    group = cgroups.parent_of(directory)
    (directory / "rootfs/program").touch(0o755)
    bundle = make_bundle(
        ContainerConfig(name="trial", image=""),
        argv=("/program",),
        env={},
        cwd="/",
        identity=Identity(0, 0),
        namespaces_pid=os.getpid(),
        host_pid=False,
        cgroup=f"{group}/container",
        oom_score_adj_min=int(Path("/proc/self/oom_score_adj").read_text()),
        one_tree=cgroups.is_one_tree(),
    )
    if "crun" in Path(binary).name:  # it rejects hybrid cgroups
        libc.umount2(bytes(cgroups.HYBRID), MNT_DETACH)
    try:
        adapted = adapt(bundle, own_ids(), limited=not cgroups.why_no_limits(group))
        (directory / "config.json").write_text(json.dumps(adapted))
        _run(binary, directory, "create", group)
        _run(binary, directory, "delete", "--force", group)
    finally:
        cgroups.remove_groups(group)


def _run(binary: str, directory: Path, *words: str) -> None:
    failure = f"{binary} cannot {words[0]} a container"
    with open(directory / "output", "w+", errors="replace") as output:  # a pipe would stay open
        try:
            subprocess.run(
                [binary, "--root", directory / "state", *words],
                cwd=directory,
                env={"PATH": os.environ["PATH"]},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                timeout=PATIENCE_SECONDS,
                check=True,
            )
        except subprocess.SubprocessError as error:
            output.seek(0)
            last_line = output.read().strip().rpartition("\n")[2]
            raise OSError(f"{failure}: {last_line.rpartition('msg=')[2] or error}") from None
