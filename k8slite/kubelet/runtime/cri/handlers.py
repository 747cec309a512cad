"""The RuntimeClass handlers that users add to a node's containerd. Pure."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
SHIM: Final = re.compile(r"io\.containerd\.([\w-]+)\.(v\d+)")
FORMS: Final = "NAME=PROGRAM or NAME=io.containerd.SHIM.VERSION[:CONFIG]"


class RuntimeHandler(NamedTuple):
    """A handler that runs pods with an OCI runtime, or with a containerd shim if `shim` is set.

    `program` is a name or a path. `config` is the path of the shim's configuration file.
    """

    name: str
    program: str
    shim: str = ""
    config: str = ""


def parse_handler(text: str) -> RuntimeHandler:
    """Read an entry of --runtime-handlers. Raises ValueError."""
    name, _, value = text.partition("=")
    if not value:
        raise ValueError(f"expected {FORMS}, such as crun=crun")
    if not NAME.fullmatch(name):
        raise ValueError("a handler's name has lowercase letters, digits and '-'")
    if name == "runc":
        raise ValueError("runc is the built-in handler: choose another name")
    shim, _, config = value.partition(":")
    handler = RuntimeHandler(name, value)
    if match := SHIM.fullmatch(shim):
        handler = RuntimeHandler(name, f"containerd-shim-{match[1]}-{match[2]}", shim, config)
    for path in (handler.program if "/" in handler.program else "", handler.config):
        if path and not path.startswith("/"):
            raise ValueError(f"{path} is not an absolute path")
    return handler
