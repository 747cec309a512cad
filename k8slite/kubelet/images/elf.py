"""Finds the shared libraries of an ELF file, by asking its dynamic loader as `ldd` does."""

from __future__ import annotations

import os
import re
import struct
import subprocess
from pathlib import Path
from typing import Final, NamedTuple

MAGIC: Final = b"\x7fELF"
PT_INTERP: Final = 3
FOUND: Final = re.compile(r"^\t(?:(\S+) => )?(/.*) \(0x[0-9a-f]+\)$", re.MULTILINE)
MISSING: Final = re.compile(r"(\S+) => not found|loading shared librar(?:y|ies:) (\S+):")


class Libraries(NamedTuple):
    """The shared libraries that an ELF file needs, both found and missing.

    `search_path` holds directories that the loader knows only from this machine's `ld.so.cache` or
    LD_LIBRARY_PATH.
    """

    found: list[str]
    missing: list[str]
    search_path: list[str]


def is_elf(path: str | Path) -> bool:
    with open(path, "rb") as file:
        return file.read(4) == MAGIC


def interpreter_of(path: str | Path) -> str:
    """Return the dynamic loader that a program names, or "" for static programs and other files."""
    with open(path, "rb") as file:
        head = file.read(64)
        if len(head) < 64 or head[:4] != MAGIC:
            return ""
        order = "<" if head[5] == 1 else ">"
        # The table's offset, entry size and length; then each entry's type, offset and size.
        table, entry = ("32xQ14xHH", "I4xQ16xQ") if head[4] == 2 else ("28xI10xHH", "II8xI")
        start, size, count = struct.unpack_from(order + table, head)
        try:
            for number in range(count):
                file.seek(start + number * size)
                kind, offset, length = struct.unpack_from(order + entry, file.read(size))
                if kind == PT_INTERP:
                    file.seek(offset)
                    return os.fsdecode(file.read(min(length, 4096)).partition(b"\0")[0])
        except (struct.error, ValueError):  # truncated or damaged: the kernel will say so
            pass
    return ""


def libraries_of(path: str, loader: str) -> Libraries:
    """Return all libraries that a program or library needs, by the paths at which the loader opens
    them.

    For a program, `path` must not be a symbolic link, since `$ORIGIN` is its real directory.
    """
    found, missing = _trace([loader, "--list", path], os.environ.get("LD_LIBRARY_PATH", ""))
    search_path: list[str] = []
    while True:
        bare, lost = _trace([loader, "--inhibit-cache", "--list", path], ":".join(search_path))
        names = [name for name in (*lost, *bare) if name in found]
        wrong = [n for n in names if n in lost or not os.path.samefile(bare[n], found[n])]
        more = [d for name in wrong if (d := os.path.dirname(found[name])) not in search_path]
        if not more:
            return Libraries(
                list(dict.fromkeys([*found.values(), *bare.values()])), missing, search_path
            )
        search_path.append(more[0])


def _trace(command: list[str], library_path: str) -> tuple[dict[str, str], list[str]]:
    """Return the paths of libraries by name, and the names of those that are missing."""
    # With this variable, some versions of glibc go on after a missing library. Others name only
    # the first.
    env = {"LD_TRACE_LOADED_OBJECTS": "1", "LD_LIBRARY_PATH": library_path}
    done = subprocess.run(
        command, env=env, stdin=subprocess.DEVNULL, capture_output=True, check=False
    )
    text = os.fsdecode(done.stdout + done.stderr)
    found = {name or path: path for name, path in FOUND.findall(text)}
    return found, list(dict.fromkeys(listed or fatal for listed, fatal in MISSING.findall(text)))
