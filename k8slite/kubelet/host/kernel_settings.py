"""An isolated node's copies of the machine's global settings in /proc/sys and /sys.

Pods write to the copies and read them back, so an init container that tunes the kernel succeeds
without changing the machine. What has no copy is read-only, unless a namespace makes it the pod's.
"""

from __future__ import annotations

import contextlib
import glob
import os
import re
import shlex
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from k8slite.kubelet.runtime.local.records import read_json, write_json
from k8slite.kubelet.runtime.shim.covers import COPY, READ_ONLY, REAL, Cover, is_below

SYSCTLS: Final = "/proc/sys"
TUNED: Final = (
    "/sys/kernel/mm/hugepages/*/nr_hugepages",
    "/sys/kernel/mm/ksm/run",
    "/sys/kernel/mm/transparent_hugepage/*defrag",
    "/sys/kernel/mm/transparent_hugepage/*enabled",
    "/sys/kernel/mm/transparent_hugepage/khugepaged/defrag",
    "/sys/module/nf_conntrack/parameters/hashsize",
)
"""The files of /sys that the manifests of databases and node agents write."""
NAMESPACED: Final = (
    "/proc/sys/fs/mqueue", "/proc/sys/kernel/domainname", "/proc/sys/kernel/hostname",
    "/proc/sys/kernel/msg*", "/proc/sys/kernel/ns_last_pid", "/proc/sys/kernel/sem*",
    "/proc/sys/kernel/shm*", "/proc/sys/net", "/sys/devices/virtual/net",
)  # fmt: skip
VOLATILE: Final = (
    "/proc/sys/fs/aio-nr", "/proc/sys/fs/file-nr", "/proc/sys/fs/inode-nr",
    "/proc/sys/kernel/random", "/proc/sys/kernel/tainted",
)  # fmt: skip
"""These change by themselves, so pods read the kernel's files."""
GLOBAL_IN_NET: Final = ("/proc/sys/net/netfilter/nf_hooks_lwtunnel",)
"""The kernel itself hides or protects the other global settings of networking."""
UNCOVERED: Final = (
    "/proc/pressure", "/proc/sys/net", "/proc/sysvipc", "/proc/tty", "/sys/block", "/sys/dev",
    "/sys/fs", "/sys/fs/bpf", "/sys/fs/cgroup",
)  # fmt: skip
"""These have no global settings, or their entries are covered one by one."""
BINARY_FORMATS: Final = "/proc/sys/fs/binfmt_misc"
"""Listing it would make systemd mount it. Installers that find its files do not mount it either."""
NOT_READ: Final = ("/proc/sys/vm/stat_refresh", BINARY_FORMATS)
VALUE_BYTES_MAX: Final = 4096


class Change(NamedTuple):
    """A setting that a pod has written. `written_at` is a wall-clock time."""

    path: str
    value: str
    on_machine: str
    written_at: float

    @property
    def name(self) -> str:
        if is_below(self.path, SYSCTLS):
            return self.path.removeprefix(f"{SYSCTLS}/").replace("/", ".")
        return self.path

    @property
    def command(self) -> str:
        """The command that makes this change on the machine."""
        if is_below(self.path, SYSCTLS):
            return f"sudo sysctl -w {shlex.quote(f'{self.name}={self.value}')}"
        return f"echo {shlex.quote(self.value)} | sudo tee {self.path}"


def find_covers() -> list[Cover]:
    """Decide what covers each part of this kernel's /proc and /sys."""
    copied = [*_entries(SYSCTLS), *_matches(TUNED)]
    closed = [path for top in ("/proc", "/sys", "/sys/fs") for path in _entries(top)]
    closed = [path for path in closed if os.path.isdir(path) or _is_writable(path)]
    return [
        *(Cover(path, COPY) for path in copied),
        *(Cover(path, READ_ONLY) for path in (*closed, *_matches(VOLATILE), *GLOBAL_IN_NET)),
        *(Cover(path, REAL) for path in _matches(NAMESPACED)),
    ]


def _entries(directory: str) -> list[str]:
    paths = (f"{directory}/{name}" for name in os.listdir(directory) if not name.isdecimal())
    return [path for path in paths if path not in UNCOVERED and not os.path.islink(path)]


def _matches(patterns: tuple[str, ...]) -> list[str]:
    return [path for pattern in patterns for path in glob.glob(pattern)]


def _is_writable(path: str) -> bool:
    return bool(os.stat(path).st_mode & stat.S_IWUSR)


def make_copies(copies: Path, covers: list[Cover]) -> None:
    """Fill an empty directory with the copies that the covers show. Raises OSError."""
    uncopied = [cover.path for cover in covers if cover.kind != COPY]
    values = {}
    for cover in (cover for cover in covers if cover.kind == COPY):
        shown_anyway = [path for path in uncopied if is_below(path, cover.path)]
        for path, mode in _files_below(cover.path):
            value = _read_machine(path)
            _create(f"{copies}{path}", value, mode)
            if mode & stat.S_IWUSR and not any(is_below(path, each) for each in shown_anyway):
                values[path] = [value, value]
        if os.path.isdir(cover.path):
            Path(f"{copies}{cover.path}").mkdir(parents=True, exist_ok=True)
    write_json(copies / "values.json", values)


def _create(path: str, text: str, mode: int) -> None:
    """Create a copy. A node has hundreds, and `pathlib` would double the time for each."""
    if not os.path.isdir(directory := os.path.dirname(path)):
        os.makedirs(directory)
    with open(path, "wb", buffering=0) as file:
        file.write(text.encode("latin-1"))
        os.fchmod(file.fileno(), mode)


def _files_below(path: str) -> Iterator[tuple[str, int]]:
    """Find the files at or below a path, with their modes."""
    if path == BINARY_FORMATS:
        yield from ((f"{path}/register", 0o200), (f"{path}/status", 0o644))
    elif stat.S_ISDIR(mode := os.stat(path).st_mode):
        for name in os.listdir(path):
            yield from _files_below(f"{path}/{name}")
    else:
        yield path, stat.S_IMODE(mode)


def _read_machine(path: str) -> str:
    return "" if path.startswith(NOT_READ) else _read(path)


def _read(path: str) -> str:
    """Return a setting's text, or "" if it is write-only, only for root, or gone."""
    with contextlib.suppress(OSError):
        fd = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)  # a pod may replace a copy
        try:
            return os.read(fd, VALUE_BYTES_MAX).decode("latin-1")
        finally:
            os.close(fd)
    return ""


def _write(path: str, text: str) -> None:
    with contextlib.suppress(OSError):  # a pod has removed the copy
        fd = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        with open(fd, "w", encoding="latin-1") as file:
            file.write(text)
            file.truncate()


def sync_copies(copies: Path) -> list[Change]:
    """Return what pods have written since the last call, and pass on what the machine has changed.

    As with the real file, the last writer wins. Raises OSError.
    """
    before = read_json(copies / "values.json") or {}
    after, changes = {}, []
    for path, (old_machine, old_copy) in before.items():
        file = f"{copies}{path}"
        machine = _read_machine(path)
        copy = _read(file) or old_copy  # it is empty while a pod is writing it
        shown = machine if machine != old_machine else copy
        if copy != old_copy:
            shown = as_kernel_shows(copy, machine)
            if shown != machine:
                changes.append(
                    Change(path, _choice(shown), _choice(machine), os.lstat(file).st_mtime)
                )
        if shown != copy:
            _write(file, shown)
        after[path] = [machine, shown]
    if after != before:
        write_json(copies / "values.json", after)
    return changes


def as_kernel_shows(written: str, example: str) -> str:
    """Format a written value like the setting's `example`, which may be a list of choices. Pure."""
    choices = example.replace("[", "").replace("]", "").split()
    if "[" in example and written.strip() in choices:
        return " ".join(f"[{c}]" if c == written.strip() else c for c in choices) + "\n"
    return ("\t".join(written.split()) if "\t" in example else written.strip()) + "\n"


def _choice(text: str) -> str:
    """Return the value that one writes to make a setting show this text."""
    chosen = re.fullmatch(r"[\w+ ]*\[([\w+]+)\][\w+ ]*\n", text)
    return chosen[1] if chosen else " ".join(text.split())
