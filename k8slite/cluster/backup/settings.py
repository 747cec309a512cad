"""Carries the files that flags of `up` name, and the files that those name in turn.

In a backup they are in one directory, and refer to each other by their names there. A restored
cluster reads only its own copies: a backup cannot make it read another file of the machine.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.api.encoding import yaml_codec
from k8slite.cluster.backup.archive import FILE_BYTES_MAX, BadBackup
from k8slite.cluster.spec import APISERVER_FILES, ClusterSpec
from k8slite.network.cni.files import find_conf

__all__ = ["gather", "install"]

OPTIONS: Final = ("token_auth_file", "scheduler_config", "cni_conf", *APISERVER_FILES)
"""The options of a cluster that are files. Those for etcd are not needed after a restore."""

KUBECONFIG: Final = "authentication_token_webhook_config_file"
REFERENCES: Final[Mapping[str, Mapping[str, str]]] = {
    "admission_control_config_file": {"plugins.*.path": ""},
    "authorization_config": {"authorizers.*.webhook.connectionInfo.kubeConfigFile": KUBECONFIG},
    KUBECONFIG: {
        "clusters.*.cluster.certificate-authority": "",
        "users.*.user.client-certificate": "",
        "users.*.user.client-key": "",
        "users.*.user.tokenFile": "",
    },
}
"""For each kind of file: its fields that name files, and the kinds of these."""


def gather(spec: ClusterSpec) -> tuple[ClusterSpec, dict[str, bytes]]:
    """The spec with names instead of paths, and the files by name. Raises OSError, ValueError."""
    files: dict[str, bytes] = {}

    def add(path: Path, kind: str) -> str:
        with open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
        if len(data) > FILE_BYTES_MAX:
            raise ValueError(f"{path} is too large for a configuration file")

        def add_named(given: str, kind: str) -> str:
            # A kubeconfig may name missing files in contexts that are not used.
            return add(path.parent / given, kind) if (path.parent / given).is_file() else ""

        data = _with_references(data, kind, add_named)
        name = f"{len(files) + 1}-{path.name[-100:]}"
        files[name] = data
        return name

    names: dict[str, Any] = {}
    for option in OPTIONS:
        if given := getattr(spec, option):
            names[option] = add(find_conf(Path(given)), option)
    return attrs.evolve(spec, **names), files


def install(
    spec: ClusterSpec, files: Mapping[str, bytes], directory: Path
) -> tuple[ClusterSpec, dict[str, bytes]]:
    """The spec and the files as they must be to work in `directory`. Pure. Raises BadBackup."""
    installed: dict[str, bytes] = {}
    kinds: dict[str, str] = {}

    def add(name: str, kind: str) -> str:
        if name not in files:
            raise BadBackup(f"its configuration names a file that it lacks: {name[:200]!r}")
        if kinds.setdefault(name, kind) != kind:
            raise BadBackup(f"its configuration uses the file {name!r} for two purposes")
        try:
            installed[name] = _with_references(files[name], kind, add)
        except ValueError as error:
            raise BadBackup(f"its file config/{name} is invalid: {error}") from error
        return str(directory / name)

    paths: dict[str, Any] = {o: add(getattr(spec, o), o) for o in OPTIONS if getattr(spec, o)}
    return attrs.evolve(spec, **paths), installed


def _with_references(data: bytes, kind: str, replace: Callable[[str, str], str]) -> bytes:
    """The file with other names for the files that it names. Raises ValueError."""
    if kind not in REFERENCES:
        return data
    document = yaml_codec.load(data)
    found = {
        (id(holder), field): (holder, field, its_kind)  # YAML's aliases may repeat a holder
        for path, its_kind in REFERENCES[kind].items()
        for holder, field in _fields(document, path.split("."))
    }
    for holder, field, its_kind in found.values():
        holder[field] = replace(str(holder[field]), its_kind)
    return yaml_codec.dump(document).encode() if found else data


def _fields(value: Any, path: list[str]) -> Iterator[tuple[dict[str, Any], str]]:
    """The objects that have the field at this path, in which `*` is every item of a list."""
    step, *rest = path
    if step == "*":
        for item in value if isinstance(value, list) else ():
            yield from _fields(item, rest)
    elif isinstance(value, dict) and value.get(step):
        yield from _fields(value[step], rest) if rest else [(value, step)]
