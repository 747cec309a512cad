r"""Parses and formats the values of `--mount`, which share the machine's files with nodes (pure).

/home/me/src                the same path on the nodes
./site:/srv/site:ro         another path there, and read-only
/dev/kvm,/dev/dri           a device, and a directory of devices
/media/disk\:1:/data        a backslash escapes a colon, a comma or a backslash
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

SYNTAX: Final = "PATH[:NODE_PATH][:ro]"


class SharedPath(NamedTuple):
    """A directory, file or device of the machine. Without `node_path`, it keeps its path."""

    host_path: str
    node_path: str = ""
    read_only: bool = False

    @property
    def target(self) -> str:
        return self.node_path or self.host_path

    def __str__(self) -> str:
        paths = dict.fromkeys((self.host_path, self.target))
        escaped = (re.sub(r"[\\:,]", r"\\\g<0>", path) for path in paths)
        return ":".join(escaped) + (":ro" if self.read_only else "")


def _split(text: str, separator: str) -> list[str]:
    """Split text where no backslash escapes the separator."""
    parts = [""]
    for token in re.findall(r"\\.|.", text, re.DOTALL):
        if token == separator:
            parts.append("")
        else:
            parts[-1] += token
    return parts


def _parse_mount(text: str) -> SharedPath:
    paths = [re.sub(r"\\([\\:,])", r"\1", part) for part in _split(text, ":")]
    mode = paths.pop() if paths[1:] and paths[-1] in ("ro", "rw") else "rw"
    if len(paths) > 2 or not all(paths) or "\0" in text:
        raise ValueError(f"{text!r} must be {SYNTAX}, such as ./site:/srv/site:ro")
    if not paths[1:]:
        return SharedPath(paths[0], "", mode == "ro")
    if not paths[1].startswith("/"):
        raise ValueError(f"{text!r}: the path on the node must be absolute, and a mode ro or rw")
    return SharedPath(paths[0], posixpath.normpath(f"/{paths[1].lstrip('/')}"), mode == "ro")


def parse_mounts(text: str) -> list[SharedPath]:
    """Parse a comma-separated list. Raises ValueError."""
    return [_parse_mount(part) for part in _split(text, ",") if part]


def format_mounts(mounts: Iterable[SharedPath]) -> str:
    """Format a list. Of several mounts at one path of the nodes, the last one wins."""
    return ",".join(map(str, {mount.target: mount for mount in mounts}.values()))


def with_mounts(old: str, new: str) -> str:
    """Merge two lists, letting `new` win for the same path on the nodes. Raises ValueError."""
    return format_mounts((*parse_mounts(old), *parse_mounts(new)))


def with_host_paths(text: str, change: Callable[[str], str]) -> str:
    """Apply a function to the machine's path of each mount. Raises ValueError."""
    return format_mounts(m._replace(host_path=change(m.host_path)) for m in parse_mounts(text))
