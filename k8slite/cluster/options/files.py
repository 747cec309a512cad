"""Reads the `--config` file, in either k8slite's format or kind's."""

from __future__ import annotations

import contextlib
import os
import re
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import attrs

from k8slite.cluster.host.capabilities import UnsupportedOption
from k8slite.cluster.options import description
from k8slite.cluster.options.kind.cluster import is_of_kind, translate
from k8slite.cluster.options.mistakes import Mistakes, read_past_mistakes
from k8slite.cluster.settings.cluster_kind import overridden, why_no_kind, with_one_kind
from k8slite.cluster.settings.mounts import with_host_paths, with_mounts
from k8slite.cluster.settings.node_settings import NodeSettings
from k8slite.cluster.settings.option_types import MOUNTS, PORTS
from k8slite.cluster.settings.ports import with_ports
from k8slite.cluster.settings.spec import InvalidSpec
from k8slite.grammar.documents import BadFile, Document, parse_documents, read_documents, read_text
from k8slite.grammar.fields import Invalid, at
from k8slite.grammar.spelling import with_text_as_written

BOTH_KINDS: Final = "another field asks for a realistic cluster: leave out one of the two"


@attrs.frozen
class Config:
    """The contents of a --config file: `options` of `up`, and `notes` to show to the user."""

    options: Mapping[str, Any]
    name: str = ""
    notes: tuple[str, ...] = ()
    is_of_kind: bool = False
    _document: Document | None = None

    @contextlib.contextmanager
    def located(self, flags: Mapping[str, Any]) -> Iterator[None]:
        """Name the file and the line in errors about options that no flag has overridden."""
        try:
            yield
        except (InvalidSpec, UnsupportedOption) as error:
            match = re.match(r"--([-a-z]+):?", str(error))
            flag = match[0].rstrip(":") if match else ""
            option = flag[2:].replace("-", "_")
            if self._document is None or flags.get(option) is not None:
                raise
            if option == "publish" and option not in self.options:
                option = "nodes"
            if option not in self.options:
                raise
            key, where = description.KEYS[option], self._document.file
            if not self.is_of_kind:  # its fields have other names
                where += f":{self._document.line_of(('spec', key))}"
            raise type(error)(f"{where}: {key}{str(error).removeprefix(flag)}") from error


def read_config(source: str | os.PathLike[str] | Mapping[str, Any], name: str = "") -> Config:
    """Read a file, `-` for standard input, or the data of one. Raises InvalidSpec.

    `name` is the cluster's name if the user has given one. Kind names the nodes after it.
    """
    try:
        if isinstance(source, Mapping):
            return _config(source, name, ".", None)
        document = _document(os.fspath(source))
        is_plain = os.path.isfile(source) and not os.fspath(source).startswith("/dev/")
        try:
            directory = os.path.dirname(source) if is_plain else ""
            return _config(document.data, name, directory, document)
        except Mistakes as error:
            in_order = sorted(error.all, key=lambda each: document.line_of(each.path))
            raise InvalidSpec("\n".join(_located(each, document) for each in in_order)) from None
    except Mistakes as error:
        raise InvalidSpec("\n".join(map(str, error.all))) from None
    except (BadFile, Invalid) as error:
        raise InvalidSpec(str(error)) from None
    except OSError as error:
        raise InvalidSpec(f"--config {source}: {error.strerror}") from None


def _located(mistake: Invalid, document: Document) -> str:
    """The message for a mistake, with its file and line."""
    try:
        with document.located():
            raise mistake
    except BadFile as error:
        return str(error)


def _document(file: str) -> Document:
    if file in ("-", "/dev/stdin"):
        if sys.stdin.isatty():
            raise BadFile("--config -: standard input is a terminal; give a file or a pipe")
        file = "standard input"
        documents = parse_documents(read_text(sys.stdin.buffer, file), file)
    else:
        documents = read_documents(Path(file))
    if not documents:
        raise BadFile(f"{file}: it is empty; `k8slite describe` shows what belongs into it")
    if len(documents) > 1:
        with documents[1].located():
            raise Invalid("this is a second document, but a file describes one cluster")
    with documents[0].located():
        return with_text_as_written(documents[0], ("labels", "value"), except_decimals=True)


def _config(data: Any, name: str, directory: str, document: Document | None) -> Config:
    """Read a file's data. Relative paths start at `directory`, but kind's at the working one."""
    if of_kind := is_of_kind(data):
        options, notes = translate(data, name)
    else:
        options, mistakes = read_past_mistakes(description.options_from, data)
        if mistakes:
            raise Mistakes(mistakes)
        if options.get("fast") and why_no_kind(options):
            raise Invalid(BOTH_KINDS, "spec", "fast")
        options = with_one_kind(options)
        notes = []
    options = with_paths_from("." if of_kind else directory, options)
    own_name = options.pop("name", "")
    return Config(options, own_name, tuple(notes), of_kind, document)


def with_paths_from(directory: str, options: Mapping[str, Any]) -> dict[str, Any]:
    """Make the options' paths absolute, resolving relative paths against `directory`."""

    def absolute(path: str) -> str:
        return os.path.abspath(os.path.join(directory, os.path.expanduser(path)))

    def moved(node: NodeSettings) -> NodeSettings:
        mounts = (attrs.evolve(each, host_path=absolute(each.host_path)) for each in node.mounts)
        return attrs.evolve(node, mounts=tuple(mounts))

    found = {
        name: absolute(value) if name in description.PATHS else value
        for name, value in options.items()
    }
    for name in description.PATH_LISTS & found.keys():
        found[name] = ",".join(map(absolute, filter(None, found[name].split(","))))
    if found.get("mount"):
        found["mount"] = with_host_paths(found["mount"], absolute)
    if isinstance(found.get("nodes"), tuple):
        found["nodes"] = tuple(map(moved, found["nodes"]))
    return found


def merged(described: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """A file's options, overridden by the given ones. A list of `nodes` becomes `node_settings`.

    A number of nodes keeps their settings. A port replaces only the port with its number, and a
    mount only the mount at its path. Raises InvalidSpec.
    """
    found = overridden(described, given)
    try:
        for nodes in (described.get("nodes"), given.get("nodes")):
            if isinstance(nodes, list | tuple):
                found["node_settings"] = _settings_of(nodes)
        if described.get("publish") and given.get("publish"):
            with at("publish"):
                found["publish"] = with_ports(described["publish"], PORTS.read(given["publish"]))
        if described.get("mount") and given.get("mount"):
            with at("mount"):
                found["mount"] = with_mounts(described["mount"], MOUNTS.read(given["mount"]))
    except Invalid as error:
        raise InvalidSpec(str(error)) from None
    if isinstance(found.get("nodes"), list | tuple):
        found["nodes"] = len(found["nodes"])
    return found


def _settings_of(nodes: list[Any] | tuple[Any, ...]) -> Any:
    if not all(isinstance(each, NodeSettings) for each in nodes):
        with at("nodes"):
            nodes = description.NODES.read(nodes)
    return with_paths_from(".", {"nodes": tuple(nodes)})["nodes"]
