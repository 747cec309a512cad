"""Reads a file's YAML documents, and maps validation errors to line numbers."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any, Final

import attrs
import yaml

from k8slite.api.encoding import yaml_codec
from k8slite.grammar.fields import Invalid, Key
from k8slite.grammar.json_stream import TooLarge, parse_objects
from raftkv.base.text_files import decode_yaml

FILE_BYTES_MAX: Final = 32 * 1024 * 1024
LINES_MAX: Final = 1_000_000
QUOTED_MAX: Final = 160
JSON_SEAM: Final = re.compile(r"\}\r?\n\s*\{")
NO_BREAK_SPACE: Final = "\xa0"
CONTROL: Final = re.compile(r"[\x00-\x09\x0b-\x1f\x7f-\x9f]")
MERGE: Final = "tag:yaml.org,2002:merge"


class BadFile(Exception):
    """A file cannot be used. The message starts with its name and the line."""

    @property
    def headline(self) -> str:
        """The message without the quoted line, which may be part of a Secret."""
        return str(self).partition("\n")[0]


class Unquoted(str):
    """The spelling of a value that has no quotes, which YAML might not take for text."""


@attrs.frozen(eq=False)
class Document:
    """One YAML document: its plain data, and the syntax tree that knows the lines."""

    file: str
    data: Any
    _root: yaml.Node
    _text: str
    _text_paths: frozenset[tuple[Key, ...]] = frozenset()
    """The values that are text even without quotes."""

    def line_of(self, path: tuple[Key, ...]) -> int:
        """The line of the value at the path. Keys that a short form leaves out are skipped."""
        return int(self._find(path)[1].line) + 1

    def is_quoted(self, path: tuple[Key, ...]) -> bool:
        """Whether the value is marked as text. In JSON, which has no choice, none is."""
        if path in self._text_paths:
            return True
        is_json = isinstance(self._root, yaml.MappingNode) and self._root.flow_style
        return not is_json and bool(getattr(self._find(path)[0], "style", None))

    def as_written(self) -> Any:
        """The data with every key and value spelt as in the file, such as `off` or `1.10`."""
        return _as_written(self._root)

    def _find(self, path: tuple[Key, ...]) -> tuple[yaml.Node, yaml.Mark]:
        node, mark = self._root, self._root.start_mark
        for key in path:
            if isinstance(node, yaml.MappingNode):
                # Merge keys are expanded by now, and the last of equal keys counts.
                pair = next((p for p in reversed(node.value) if p[0].value == key), None)
                if pair is not None:
                    node, mark = pair[1], pair[0].start_mark
            elif isinstance(node, yaml.SequenceNode) and key in range(len(node.value)):
                node = node.value[key]
                mark = node.start_mark
        return node, mark

    @contextlib.contextmanager
    def located(self) -> Iterator[None]:
        """Turn an `Invalid` of the block, whose path starts at this document, into a BadFile."""
        try:
            yield
        except Invalid as error:
            line = self.line_of(error.path)
            message = str(error)
            if NO_BREAK_SPACE in self._text.split("\n", line)[line - 1]:
                message += " (this line has a no-break space, which YAML does not take for a space)"
            raise _bad(self.file, self._text, line, message) from None


def _as_written(node: yaml.Node) -> Any:
    if isinstance(node, yaml.MappingNode):
        pairs = (pair for pair in node.value if isinstance(pair[0], yaml.ScalarNode))
        return {_as_written(key): _as_written(value) for key, value in pairs}
    if isinstance(node, yaml.SequenceNode):
        return [_as_written(each) for each in node.value]
    if node.tag.endswith(":null"):
        return None
    return node.value if node.tag.endswith(":str") else Unquoted(node.value)


def _bad(file: str, text: str, line: int, message: str) -> BadFile:
    lines = text.split("\n")
    quoted = "".join(c if c.isprintable() else " " for c in lines[min(line, len(lines)) - 1])
    excerpt = f"\n{line:>6} | {quoted[:QUOTED_MAX].rstrip()}" if quoted.strip() else ""
    message = CONTROL.sub(lambda found: ascii(found[0])[1:-1], message)
    return BadFile(f"{file}:{line}: {message}{excerpt}")


def read_documents(path: Path) -> list[Document]:
    """Read a file's non-empty YAML documents. Raises BadFile or OSError."""
    with path.open("rb") as file:
        return parse_documents(read_text(file, str(path)), str(path))


def read_text(file: IO[bytes], name: str) -> str:
    """Read and decode a file or a pipe. Raises BadFile or OSError."""
    data = file.read(FILE_BYTES_MAX + 1)
    if len(data) > FILE_BYTES_MAX:
        raise BadFile(f"{name}: the file is larger than {FILE_BYTES_MAX >> 20} MiB")
    if data.startswith(b"\0GITCRYPT"):
        raise BadFile(f"{name}: the file is encrypted: run `git-crypt unlock`, or leave it out")
    try:
        return decode_yaml(data)
    except ValueError as error:
        raise BadFile(f"{name}: {error}") from None


def parse_documents(
    text: str, file: str, repeated: list[str] | None = None, *, is_manifest: bool = False
) -> list[Document]:
    """Parse a string's non-empty YAML documents or JSON objects. Raises BadFile.

    A repeated key is an error, unless there is a list to collect it. Its last value then counts.
    With `is_manifest`, values mean what they mean to kubectl.
    """
    if text.count("\n") > LINES_MAX:
        raise BadFile(f"{file}: the file has more than {LINES_MAX:,} lines: split it")
    documents: list[Document] = []
    try:
        for root, construct in _compose(text, file, is_manifest):
            for key in _repeated_keys(root, set()):
                line = key.start_mark.line + 1
                if repeated is None:
                    message = f"{key.value!r} is given twice, so one of them would be lost"
                    raise _bad(file, text, line, message)
                repeated.append(f"{file}:{line}: {key.value!r}")
            documents.append(Document(file, construct(), root, text))
    except yaml.MarkedYAMLError as error:
        raise _syntax_error(file, text, error) from None
    except yaml.reader.ReaderError as error:
        line = text.encode()[: error.position].count(b"\n") + 1
        raise _bad(file, text, line, f"not valid YAML: {error.reason}") from None
    except ValueError as error:
        raise BadFile(f"{file}: {error}") from None
    except MemoryError:
        documents.clear()
        raise BadFile(f"{file}: it does not fit into memory: split it") from None
    return [document for document in documents if document.data is not None]


def _compose(
    text: str, file: str, is_manifest: bool
) -> Iterator[tuple[yaml.Node, Callable[[], Any]]]:
    """Yield each document's syntax tree, with a function that returns its data."""
    try:
        objects = parse_objects(text)
    except TooLarge:
        raise
    except ValueError as error:
        # YAML would blame the second object of a stream, wherever the mistake is.
        if type(error) is json.JSONDecodeError and JSON_SEAM.search(text, 0, error.pos):
            raise _bad(file, text, error.lineno, f"not valid JSON: {error.msg}") from None
        yield from yaml_codec.compose_all(text, is_manifest=is_manifest)
    else:
        yield from ((root, data.copy) for root, data in objects)


def _syntax_error(file: str, text: str, error: yaml.MarkedYAMLError) -> BadFile:
    mark = error.problem_mark or error.context_mark
    line = min(mark.line + 1 if mark else 1, len(text.rstrip().split("\n")))
    message = f"not valid YAML: {error.problem}"
    if error.context and error.context_mark and error.context_mark.line + 1 != line:
        message += f" ({error.context} that starts in line {error.context_mark.line + 1})"
    written = text.split("\n")[line - 1]
    if "\t" in written[: len(written) - len(written.lstrip())]:
        message += ": indent with spaces, not with tabs"
    elif written.startswith("```"):
        message += ": remove the fences of Markdown"
    elif NO_BREAK_SPACE in text:
        first = text[: text.index(NO_BREAK_SPACE)].count("\n") + 1
        message += f": line {first} has a no-break space, which YAML does not take for a space"
    return _bad(file, text, line, message)


def _repeated_keys(node: yaml.Node, seen: set[int]) -> Iterator[yaml.Node]:
    if id(node) in seen or isinstance(node, yaml.ScalarNode):
        return
    seen.add(id(node))
    keys: set[str] = set()
    for child in node.value:
        if isinstance(node, yaml.MappingNode):
            key, child = child
            if isinstance(key, yaml.ScalarNode) and key.tag != MERGE:
                if key.value in keys:
                    yield key
                keys.add(key.value)
        yield from _repeated_keys(child, seen)
