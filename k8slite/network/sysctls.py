"""The sysctls of a network namespace: forgets those that were written, and applies saved ones."""

from __future__ import annotations

import contextlib
import logging
import os
import re
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from k8slite.network import namespaces

log = logging.getLogger(__name__)

TOP: Final = Path("/proc/sys")
GLOBAL: Final = (
    "net/ipv4/tcp_allowed_congestion_control",
    "net/netfilter/nf_conntrack_buckets",
    "net/netfilter/nf_conntrack_expect_max",
    "net/netfilter/nf_conntrack_max",
    "net/netfilter/nf_hooks_lwtunnel",
)
"""Some kernels let any namespace write these, although they apply to the whole machine."""


def _own_keys() -> list[str]:
    """List the writable sysctls of the calling thread's network namespace, as `net/...`."""
    paths = (
        f"{parent}/{name}" for parent, _, names in os.walk(TOP / "net") for name in sorted(names)
    )
    keys = (path.removeprefix(f"{TOP}/") for path in paths if os.access(path, os.W_OK))
    return [key for key in keys if key not in GLOBAL]


def _read(keys: Iterable[str]) -> dict[str, bytes]:
    values = {}
    for key in keys:
        with contextlib.suppress(OSError), open(f"{TOP}/{key}", "rb", buffering=0) as file:
            values[key] = file.readall()  # this fails for triggers, such as `route/flush`
    return values


def _values_in_new_namespace() -> dict[str, bytes]:
    namespaces.leave()
    return _read(_own_keys())


def reset_sysctls(netns: str) -> None:
    """Give a namespace the values of a new one. Raises OSError."""
    with ThreadPoolExecutor(1) as pool:  # the new namespace ends with this thread
        defaults = pool.submit(_values_in_new_namespace).result()
    with namespaces.inside(netns):
        for _ in range(3):  # one key may change others, as `ip_forward` does, or limit them
            changed = [key for key, value in _read(defaults).items() if value != defaults[key]]
            if not changed:
                return
            for key in changed:
                with contextlib.suppress(OSError):  # some keys can be set only once
                    (TOP / key).write_bytes(defaults[key])


def apply_sysctls(netns: str, files: Iterable[str]) -> None:
    """Apply the texts of sysctl.d files to a namespace. Keys that are not its own are skipped."""
    with namespaces.inside(netns):
        for key, value in saved_values(files, _own_keys()).items():
            try:
                (TOP / key).write_text(f"{value}\n", "utf-8")
            except OSError as error:
                log.warning("cannot set the sysctl %s to %r: %s", key, value, error.strerror)


def saved_values(files: Iterable[str], keys: Sequence[str]) -> dict[str, str]:
    """Return the values that these texts give to `keys`, in the order to write them. Pure.

    As in sysctl.d(5), the last line wins, and a pattern spares the keys that any line names.
    """
    lines = [line.strip() for text in files for line in text.splitlines()]
    entries = [line.partition("=") for line in lines if line and line[0] not in "#;"]
    named = {_as_path(name) for name, _, _ in entries}
    values: dict[str, str] = {}
    for name, is_assigned, value in entries:
        pattern = _as_path(name)
        for key in keys if is_assigned else ():
            if key == pattern or (key not in named and _matches(key, pattern)):
                values.pop(key, None)
                values[key] = value.strip()
    return values


def _as_path(name: str) -> str:
    """Return a key with slashes. In `net.ipv4.conf.eth0/100.rp_filter`, the slash is a dot."""
    name = name.strip().removeprefix("-").strip()
    is_dotted = re.match(r"[^/]*\.", name)
    return (name.translate(str.maketrans("./", "/.")) if is_dotted else name).lstrip("/")


def _matches(key: str, pattern: str) -> bool:
    return key.count("/") == pattern.count("/") and fnmatchcase(key, pattern)
