"""A node's host with its own root, process 1, machine ID and boot ID."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NoReturn

import attrs
import trio

from k8slite.api.helpers.host_paths import is_within
from k8slite.kubelet.host import files
from k8slite.kubelet.host.devices import add_loop_devices
from k8slite.kubelet.host.install import install
from k8slite.kubelet.host.kernel_settings import Change, find_covers, sync_copies
from k8slite.kubelet.host.name_files import Names, update_name_files
from k8slite.kubelet.host.tree import mount_tree
from k8slite.kubelet.runtime.confinement.node import Node, write_node
from k8slite.kubelet.runtime.local.marks import MARK
from k8slite.kubelet.runtime.local.oci import cgroups
from k8slite.kubelet.runtime.local.records import alive, read_json, start_time, write_json
from k8slite.kubelet.runtime.local.usage import BASE
from k8slite.kubelet.runtime.shim.kernel import Failure
from k8slite.kubelet.runtime.shim.launcher import PATH
from k8slite.pinned_code import require_unchanged
from raftkv.base.linux.syscalls import pidfd_open
from raftkv.base.text_files import read_host_file

INIT: Final = Path(__file__).with_name("init.py")
UMASK: Final = 0o022


@attrs.frozen
class IsolatedHost:
    """A `NodeHost`. `root` is the kubelet's directory."""

    root: Path
    name: str
    mounts: Sequence[tuple[str, str, bool]] = ()
    """The machine's files that the host sees, as in `KubeletConfig.host_paths`."""
    volumes: Path | None = None
    """The directory of provisioned volumes, which stays the machine's so that they can move."""
    has_own_pids: bool = True
    """False for an external runtime, whose `hostPID` pods can only see the machine's processes."""
    is_of_a_cluster: Callable[[Path], bool] = attrs.field(default=lambda mount: False)
    """Whether a mount of the machine is one that a cluster has made, and will remove."""
    names: Names = attrs.field(factory=Names)

    def machine_id(self) -> str:
        return read_host_file(self.resolve("/etc/machine-id")).strip()

    def boot_id(self) -> str:
        return files.boot_id_file(self.root).read_text().strip()

    def pid_namespace(self) -> str:
        return f"/proc/{self._init()}/ns/pid" if self.has_own_pids else ""

    def resolve(self, path: str) -> str:
        if self.volumes is not None and is_within(path, str(self.volumes)):
            return path
        return str(files.resolve_in(files.tree_of(self.root), path))

    def follow(self, found: Path) -> Path:
        tree = files.tree_of(self.root)
        if found.is_relative_to(tree):
            return files.resolve_in(tree, str(found.relative_to(tree)))
        return found.resolve()

    def has_own_resolver(self) -> bool:
        return True

    def advice_for(self, path: str) -> str:
        found = self.resolve(path)
        if os.path.exists(found):
            return ""
        linked = found.removeprefix(str(files.tree_of(self.root)))
        mounted = [inner for inner, _, _ in self.mounts]
        unshared = (each for each in (path, linked) if not is_within(each, *mounted))
        for wanted in filter(os.path.exists, unshared):
            return (
                f"The machine has {wanted}, but {self.name} has files of its own: to share it, "
                f"pass --mount {shlex.quote(wanted)} to `k8slite up`, to the test, "
                "or in pytest's `k8slite_up`"
            )
        return ""

    def seen_from_machine(self, path: str) -> Path:
        """Locate a directory of the running host from any mount namespace. Raises OSError."""
        return Path(f"/proc/{self._init()}/root{path}")

    def warning_for(self, path: str) -> str:
        return ""

    def confinement(self) -> str:
        return str(files.node_file(self.root))

    def sync_with_machine(self) -> list[Change]:
        if all(inner != "/dev" for inner, _, _ in self.mounts):
            add_loop_devices(files.tree_of(self.root) / "dev")
        update_name_files(files.disk_of(self.root), self.names)
        return sync_copies(files.copies_of(self.root))

    def command(self, program: str) -> list[str]:
        """Return a command line that runs a program of the host on the host. Raises OSError."""
        namespaces = ("--mount", "--pid", "--uts", "--ipc", "--cgroup")
        return ["nsenter", f"--target={self._init()}", *namespaces, "--", program]

    @property
    def _record(self) -> Path:
        return self.root / "runtime" / "init.json"

    def _init(self) -> int:
        """Return the machine's PID of process 1. Raises OSError if it has died."""
        record = read_json(self._record)
        if record is None or not alive(record["pid"], record["start"]):
            raise OSError(f"process 1 of {self.name} has died")
        return int(record["pid"])

    def live_boot(self) -> int | None:
        """Return a number that differs for each boot, or None once the host has gone down.

        It only reads the record, whose PID means nothing outside a rootless cluster.
        """
        record = read_json(self._record)
        return None if record is None or record.get("has_ended") else int(record["start"])

    def is_recorded_as_running(self) -> bool:
        """Like `is_running`, for callers outside the namespaces of a rootless cluster."""
        record = read_json(self._record) or {}
        return self.live_boot() is not None and record.get("mounts") == json.dumps(self.mounts)

    def is_running(self) -> bool:
        """Return whether the host has booted, with the mounts that it should have now."""
        record = read_json(self._record)
        if record is None or not self.is_recorded_as_running():
            return False
        return alive(record["pid"], record["start"]) and os.path.exists(self.confinement())

    def needs_cleanup(self) -> bool:
        """Return whether an earlier boot has left something that `kubelet.cleanup` must remove."""
        return self._record.exists() or files.tree_of(self.root).parent.exists()

    def boot(self) -> None:
        """Start the host in the caller's network namespace. Raises OSError."""
        node = Node(
            pid=0,
            dev=str(files.tree_of(self.root) / "dev"),
            proc=str(files.tree_of(self.root) / "proc"),
            shared=[(outer, read_only) for _, outer, read_only in self.mounts],
            copies=str(files.copies_of(self.root)),
            covers=find_covers(),
        )
        before = os.umask(UMASK)
        try:
            install(files.disk_of(self.root) / "root", self.name)
            update_name_files(files.disk_of(self.root), self.names)
            mount_tree(self.root, self.mounts, node.covers, self.is_of_a_cluster)
        except Failure as failure:
            raise OSError(f"cannot {failure}") from None
        finally:
            os.umask(before)
        write_node(self.confinement(), node)  # process 1 covers its /proc accordingly
        pid = self._start_init()
        write_node(self.confinement(), node._replace(pid=pid))
        record = {"pid": pid, "start": start_time(pid), "mounts": json.dumps(self.mounts)}
        write_json(self._record, record)

    def _start_init(self) -> int:
        require_unchanged(INIT)
        unified = BASE if cgroups.is_one_tree() else cgroups.HYBRID
        arguments = (
            files.tree_of(self.root),
            self.name,
            files.boot_id_file(self.root),
            unified / cgroups.place_of(self.root),
            self.confinement(),
            "own" if self.has_own_pids else "shared",
        )
        started = subprocess.run(
            [sys.executable, "-I", "-S", INIT, *arguments],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
            # By this mark, `kubelet.cleanup` finds process 1 among the node's containers.
            env={"PATH": PATH, MARK: f"{self.root}/runtime/init"},
            start_new_session=True,
        )
        if started.returncode:
            raise OSError(f"process 1 of {self.name} did not start: {started.stderr.strip()}")
        return int(started.stdout)

    async def fail_when_down(self) -> NoReturn:
        """Raise OSError when process 1 ends, as it does when a pod reboots the node."""
        descriptor = pidfd_open(self._init())
        try:
            await trio.lowlevel.wait_readable(descriptor)
        finally:
            os.close(descriptor)
        if record := read_json(self._record):
            write_json(self._record, {**record, "has_ended": True})
        raise OSError(f"process 1 of {self.name} has ended, so the node reboots")
