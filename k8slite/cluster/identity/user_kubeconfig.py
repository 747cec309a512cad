"""Adds and removes a context in the user's kubeconfig, locating the file as kubectl does.

Only the lines of the context's entries change, so comments and layout stay.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import re
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import yaml

from k8slite.api.encoding import yaml_codec
from raftkv.base.atomic_files import replacing

SECTIONS: Final = ("clusters", "contexts", "users")
CURRENT: Final = "current-context"
EMPTY: Final = "apiVersion: v1\nkind: Config\n"
LOCK_SECONDS: Final = 20.0


class BadKubeconfig(Exception):
    """The file cannot be changed; the message is for the user."""


# --- the text ------------------------------------------------------------------------------------


def edited(text: str, name: str, source: Mapping[str, Any] | None) -> str:
    """The text with the entries of the kubeconfig `source` under this name, as the current context.

    Without a source, those entries are removed. Pure. Raises ValueError.
    """
    before = _load(text)
    if not before and source is not None:
        text = (text if text.strip() not in ("{}", "null") else "").removesuffix("\n")
        text = f"{text}\n{EMPTY}" if text else EMPTY
        before = yaml_codec.load(EMPTY)
    wanted = dict(before)
    for key in SECTIONS:
        listed = before.get(key) or []
        kept = [entry for entry in listed if entry.get("name") != name]
        if source is not None or kept != listed:
            wanted[key] = kept + (source[key] if source else [])
    if source is not None or before.get(CURRENT) == name:
        wanted[CURRENT] = name if source else ""
    if wanted == before:
        return text
    if text.lstrip().startswith("{"):
        return json.dumps(wanted, indent=2, ensure_ascii=False) + "\n"
    with contextlib.suppress(ValueError, LookupError, yaml.YAMLError):
        if _load(changed := _with_lines(text, name, before, wanted)) == wanted:
            return changed
    return yaml_codec.dump(wanted)  # anchors or an unusual layout: at least every value is kept


def _load(text: str) -> dict[str, Any]:
    first, *others = [each for each in yaml_codec.load_all(text) if each is not None] or [{}]
    if others or not isinstance(first, dict) or first.get("kind", "Config") != "Config":
        raise ValueError("it is not a kubeconfig")
    for key in SECTIONS:
        listed = first.get(key) or []
        if not isinstance(listed, list) or not all(isinstance(each, dict) for each in listed):
            raise ValueError(f"`{key}` must be a list of entries with names")
    return first


def _with_lines(text: str, name: str, before: Mapping[str, Any], wanted: Mapping[str, Any]) -> str:
    newline = "\r\n" if "\r\n" in text else "\n"
    lines = text.removesuffix(newline).split(newline)
    ((root, _),) = yaml_codec.compose_all(text)
    changed = [key for key in wanted if key not in before or before[key] != wanted[key]]
    for key, value in reversed(root.value):  # from the end, so that lines keep their numbers
        if key.value not in changed:
            continue
        if isinstance(value, yaml.SequenceNode) and not value.flow_style:
            _change_entries(lines, value, name, before[key.value], wanted[key.value])
            if not wanted[key.value]:
                _set_value(lines, key, None, "[]")
        elif key.value == CURRENT:
            _set_value(lines, key, value, wanted[CURRENT] or '""')
        else:
            _set_value(lines, key, value, "" if wanted[key.value] else "[]")
            lines[key.start_mark.line + 1 : key.start_mark.line + 1] = _dump(wanted[key.value])
    for key in (key for key in changed if key not in before):
        lines += _dump({key: wanted[key]})
    return newline.join([*lines, ""])


def _change_entries(lines: list[str], listed: Any, name: str, old: list[Any], new: Any) -> None:
    indent = " " * listed.start_mark.column
    end = _last_line(listed) + 1
    added = [entry for entry in new if entry.get("name") == name]
    lines[end:end] = [indent + line for line in _dump(added)]
    for node, entry in reversed(list(zip(listed.value, old, strict=True))):
        if entry.get("name") == name:
            del lines[node.start_mark.line : _last_line(node) + 1]


def _last_line(node: Any) -> int:
    """The last line of a YAML node's content. Its end mark would include later comments."""
    while not isinstance(node, yaml.ScalarNode) and not node.flow_style:
        node = node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1]
    return int(node.end_mark.line - (node.end_mark.column == 0))


def _set_value(lines: list[str], key: Any, value: Any, text: str) -> None:
    """Replace what follows a key in its line, except for a comment. Raises ValueError."""
    number = key.start_mark.line
    colon = lines[number].index(":", key.end_mark.column) + 1
    end = colon if value is None else max(colon, value.end_mark.column)
    lines[number] = f"{lines[number][:colon]} {text}".rstrip() + lines[number][end:]


def _dump(value: Any) -> list[str]:
    return yaml_codec.dump(value).splitlines() if value else []


# --- the file ------------------------------------------------------------------------------------


def paths_of(explicit: str, environment: Mapping[str, str] = os.environ) -> list[Path]:
    """The user's kubeconfigs. New entries belong into the first of this list."""
    listed = [explicit] if explicit else re.findall("[^:]+", environment.get("KUBECONFIG", ""))
    paths = [Path(each) for each in listed or [os.path.expanduser("~/.kube/config")]]
    first = next((path for path in paths if path.is_file()), paths[-1])
    return list(dict.fromkeys((first, *paths)))


def check(path: Path) -> None:
    """Check that a context can be added to this kubeconfig, or raise BadKubeconfig."""
    with _explained(path):
        _load(_read(path))
        there = next(each for each in path.absolute().parents if each.exists())
        needed = [path] if path.is_char_device() else [there, *([path] * path.exists())]
        if not all(os.access(each, os.W_OK) for each in needed):
            raise ValueError("you may not write it or its directory")


def edit(path: Path, name: str, source: Mapping[str, Any] | None) -> None:
    """Change the file as `edited` does, under kubectl's lock. Raises BadKubeconfig."""
    with _explained(path):
        if path.is_char_device() or (source is None and name not in _read(path)):
            return  # such as /dev/null; and a file of others needs no lock
        path.parent.mkdir(parents=True, exist_ok=True)
        with _locked(path):
            if (new := edited(old := _read(path), name, source)) != old:
                _replace(path.resolve(), new.encode())


@contextlib.contextmanager
def _explained(path: Path) -> Iterator[None]:
    try:
        yield
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        raise BadKubeconfig(f"the kubeconfig {path} cannot be changed: {why}") from error


def _read(path: Path) -> str:
    if path.is_dir():
        raise ValueError("it is a directory")
    return path.read_bytes().decode() if path.is_file() else ""


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[None]:
    lock = Path(f"{path}.lock")
    deadline = time.monotonic() + LOCK_SECONDS
    while True:
        try:
            lock.touch(mode=0o600, exist_ok=False)
            break
        except FileExistsError:
            if time.monotonic() > deadline:
                raise ValueError(
                    f"it is locked; if nothing is changing it, delete {lock}"
                ) from None
            time.sleep(0.02)
    try:
        yield
    finally:
        lock.unlink(missing_ok=True)


def _replace(path: Path, data: bytes) -> None:
    """Replace a file atomically, since readers take no lock. It stays its owner's alone."""
    try:
        with replacing(path, 0o600) as file:
            if path.exists():
                old = path.stat()
                with contextlib.suppress(PermissionError):
                    os.fchown(file.fileno(), old.st_uid, old.st_gid)
            file.write(data)
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        path.chmod(0o600)
        path.write_bytes(data)  # the file itself is mounted, as in a container
