"""Backs up and restores the files given to `up` as flags, and any files that they refer to.

In a backup they are in one directory, and refer to each other by their names there. A restored
cluster reads only its own copies: a backup cannot make it read another file of the machine.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.apiserver.checks import check_file
from k8slite.cluster.backup.archive import BadBackup
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.cluster.state import plane_files
from k8slite.cluster.state.config_files import (
    READERS,
    ConfigFile,
    in_use,
    read_option,
    with_references,
)
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.state.stored_text import as_utf_8, decode_stored

OPTIONS: Final = tuple(READERS)


def choose(
    layout: Layout, spec: ClusterSpec, fits: Callable[[str, ConfigFile], bool]
) -> tuple[dict[str, ConfigFile], list[str]]:
    """The file to save for each option, and notes for the user. Raises OSError, ValueError.

    Components that were started at different times may run with different versions. Of those that
    `fits` accepts for the option, the one that was read last is taken.
    """
    chosen = {}
    notes = []
    recorded = in_use(layout, spec)
    for option in (each for each in OPTIONS if getattr(spec, each)):
        path = getattr(spec, option)
        versions = recorded.get(option)
        if not versions:
            chosen[option] = read_option(spec, option)
            try:
                check_file(option, decode_stored(chosen[option].data))
            except ValueError as error:
                raise ValueError(f"{path}: {error}") from None
            notes.append(f"no component has recorded {path}, so it was saved as it is on the disk")
            continue
        name = max(versions, key=lambda name: fits(option, versions[name]))
        file = chosen[option] = versions[name]
        if others := sorted(other for other in versions if versions[other] != file):
            notes.append(
                f"{path} was saved as {name} uses it; another version is in {', '.join(others)}"
            )
        elif not _is_on_disk(spec, option, file):
            subject = f"{path}, or a file that it names," if file.named else path
            notes.append(
                f"{subject} was changed or deleted "
                "after the cluster had read it; it was saved as the cluster uses it"
            )
    return chosen, notes


def _is_on_disk(spec: ClusterSpec, option: str, file: ConfigFile) -> bool:
    try:
        return read_option(spec, option) == file
    except (OSError, ValueError):
        return False


def gather(
    spec: ClusterSpec, chosen: Mapping[str, ConfigFile] | None = None
) -> tuple[ClusterSpec, dict[str, bytes]]:
    """The spec with names instead of paths, and the files by name. Raises OSError, ValueError.

    `chosen`: the file of each option; by default that on the disk.
    """
    files: dict[str, bytes] = {}

    def add(file: ConfigFile, kind: str) -> str:
        def add_named(given: str, kind: str) -> str:
            return add(file.named[given], kind) if given in file.named else ""

        data = with_references(file.data, kind, add_named)
        name = f"{len(files) + 1}-{file.name[-50:]}"
        files[name] = data
        return name

    if chosen is None:
        chosen = {option: read_option(spec, option) for option in OPTIONS if getattr(spec, option)}
    names: dict[str, Any] = {option: add(file, option) for option, file in chosen.items()}
    return attrs.evolve(spec, **names), files


def install(
    spec: ClusterSpec, files: Mapping[str, bytes], directory: Path
) -> tuple[ClusterSpec, dict[str, bytes]]:
    """Rewrite the spec and its files to work in `directory`, without I/O. Raises BadBackup."""
    installed: dict[str, bytes] = {}
    kinds: dict[str, str] = {}

    def add(name: str, kind: str) -> str:
        if name not in files:
            raise BadBackup(f"its configuration names a file that it lacks: {name[:200]!r}")
        if kinds.setdefault(name, kind) != kind:
            raise BadBackup(f"its configuration uses the file {name!r} for two purposes")
        try:
            installed[name] = with_references(as_utf_8(files[name]), kind, add)
        except ValueError as error:
            raise BadBackup(f"its file config/{name} is invalid: {error}") from error
        return str(directory / name)

    if spec.endpoint:
        try:
            plane_files.parse_saved(files.get(plane_files.SAVED, b""))
        except ValueError as error:
            raise BadBackup(str(error)) from error
        installed[plane_files.SAVED] = files[plane_files.SAVED]
    paths: dict[str, Any] = {o: add(getattr(spec, o), o) for o in OPTIONS if getattr(spec, o)}
    return attrs.evolve(spec, **paths), installed
