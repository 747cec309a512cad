"""Container Device Interface (CDI): reads drivers' specifications of what devices need.

A device is named `VENDOR/CLASS=NAME`. Later directories take precedence.
https://github.com/cncf-tags/container-device-interface/blob/main/SPEC.md
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import orjson

from k8slite.api.encoding.yaml_codec import load
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError
from k8slite.kubelet.devices.grant import Grant
from k8slite.kubelet.runtime.interface import ConfigFailure, Device, Hook, Mount

DIRECTORIES: Final = (Path("/etc/cdi"), Path("/var/run/cdi"))
NAME: Final = re.compile(r"(?P<kind>[A-Za-z][\w.-]*/[A-Za-z][\w-]*)=(?P<device>\w(?:[\w.:-]*\w)?)")
SUFFIXES: Final = (".json", ".yaml")


def read_specs(directories: Iterable[Path] = DIRECTORIES) -> list[Obj]:
    """Return all specifications, highest precedence last.

    Invalid files are ignored, as they may belong to others.
    """
    found = []
    for directory in directories:
        for path in sorted(directory.glob("*")) if directory.is_dir() else ():
            if path.suffix in SUFFIXES:
                try:
                    data = path.read_bytes()
                    read = orjson.loads(data) if path.suffix == ".json" else load(data)
                except (OSError, ValueError, ApiError):
                    continue
                if isinstance(read, dict) and isinstance(read.get("kind"), str):
                    found.append(read)
    return found


def grant_of(names: Sequence[str], specs: Sequence[Obj]) -> Grant:
    """Return the container edits for these devices, with each specification's common edits once.

    Pure.

    Raises ConfigFailure for unknown devices.
    """
    grant = Grant()
    unresolved: list[str] = []
    common: list[Obj] = []
    for name in dict.fromkeys(names):
        spec, device = _find(name, specs)
        if spec is None or device is None:
            unresolved.append(name)
            continue
        if not any(spec is each for each in common):
            common.append(spec)
        grant += _edits(name, device.get("containerEdits") or {})
    if unresolved:
        raise ConfigFailure(
            f"CDI device injection failed: unresolvable CDI devices {', '.join(unresolved)}"
        )
    for spec in common:
        grant += _edits(spec["kind"], spec.get("containerEdits") or {})
    return grant


def _find(name: str, specs: Sequence[Obj]) -> tuple[Obj | None, Obj | None]:
    parts = NAME.fullmatch(name)
    for spec in reversed(specs) if parts else ():
        if parts and spec["kind"] == parts["kind"]:
            for device in spec.get("devices") or ():
                if device.get("name") == parts["device"]:
                    return spec, device
    return None, None


def _edits(name: str, edits: Obj) -> Grant:
    """Parse CDI container edits. Raises ConfigFailure if they are invalid."""
    try:
        return Grant(
            env=tuple(_variable(text) for text in edits.get("env") or ()),
            mounts=tuple(_mount(each) for each in edits.get("mounts") or ()),
            devices=tuple(
                Device(
                    each.get("hostPath") or each["path"],
                    each["path"],
                    each.get("permissions") or "rwm",
                )
                for each in edits.get("deviceNodes") or ()
            ),
            hooks=tuple(_hook(each) for each in edits.get("hooks") or ()),
            groups=tuple(int(group) for group in edits.get("additionalGids") or ()),
        )
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise ConfigFailure(f"CDI device injection failed: {name}: invalid {error}") from None


def _variable(text: str) -> tuple[str, str]:
    name, sign, value = text.partition("=")
    if not name or not sign:
        raise ValueError(f"variable {text!r}")
    return name, value


def _mount(edit: Any) -> Mount:
    return Mount(edit["hostPath"], edit["containerPath"], read_only="ro" in edit.get("options", ()))


def _hook(edit: Any) -> Hook:
    return Hook(
        edit["hookName"],
        edit["path"],
        tuple(edit.get("args") or ()),
        tuple(edit.get("env") or ()),
        edit.get("timeout") or 0,
    )
