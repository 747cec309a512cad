"""Reads YAML like Kubernetes, with the data model of JSON.

Dates remain text, keys become text, and duplicate keys are reported. PyYAML is imported on first
use, as most processes never read YAML.

Pass `is_manifest` for API objects, whose values must mean what they mean to kubectl (see
`yaml_dialect.py`). In scenarios and configuration files, names such as `n` and `1e3` remain text.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import Any

YamlError = ValueError
INT_TEXT_MAX = 80
DEPTH_MAX = 200
EVENTS_MAX = 100_000
"""Parsing YAML is slow: this many keys, values and brackets take about a second."""
FILE_VALUES_MAX = 2_000_000
"""The keys, values and brackets in a user's file: about as many as its lines can usually hold."""
ITEMS_MAX = 100_000
"""The items of one list, or the keys and values of one mapping."""
TOO_MANY_VALUES = f"the file has more than {FILE_VALUES_MAX:,} keys and values: split it"
TOO_MANY_ITEMS = f"a list or mapping has more than {ITEMS_MAX:,} parts"
TOO_DEEP = "the document is nested too deeply"
ALIASED_NODES_MAX = 10_000
"""How many nodes aliases may add to those written in the document."""
NODE_LENGTH = 256
"""Longer texts count as several nodes."""


@cache
def _loader(is_manifest: bool) -> Any:
    import yaml

    from k8slite.api.encoding.yaml_dialect import KubernetesDialect

    base: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)

    class Loader(base):  # type: ignore[misc]  # the base is chosen at run time
        problems: list[str] | None = None

        def construct_key(self, node: Any) -> str:
            return _text_key(self.construct_object(node, deep=True))

        def construct_mapping(self, node: Any, deep: bool = False) -> dict[Any, Any]:
            self.flatten_mapping(node)
            found: dict[Any, Any] = {}
            for key_node, value_node in node.value:
                key = self.construct_key(key_node)
                if key in found and self.problems is not None:
                    line = key_node.start_mark.line + 1
                    self.problems.append(f'line {line}: key "{key}" already set in map')
                found[key] = self.construct_object(value_node, deep=True)
            return found

    resolvers = {
        first: [(tag, pattern) for tag, pattern in rows if tag != "tag:yaml.org,2002:timestamp"]
        for first, rows in base.yaml_implicit_resolvers.items()
    }
    Loader.yaml_implicit_resolvers = resolvers
    Loader.add_constructor("tag:yaml.org,2002:int", _construct_int)
    Loader.add_constructor("tag:yaml.org,2002:float", _construct_float)
    Loader.add_constructor(
        "tag:yaml.org,2002:map", lambda loader, node: loader.construct_mapping(node, deep=True)
    )
    for tag in ("value", "merge"):  # as values, a bare `=` and `<<` are text
        Loader.add_constructor(f"tag:yaml.org,2002:{tag}", Loader.construct_yaml_str)
    return type("Loader", (KubernetesDialect, Loader), {}) if is_manifest else Loader


@cache
def _redefining_loader(is_manifest: bool) -> Any:
    """Return a slower loader that lets a document redefine an anchor, which PyYAML forbids."""
    from yaml.composer import Composer
    from yaml.events import AliasEvent

    class Redefining(Composer):
        def compose_node(self: Any, parent: Any, index: Any) -> Any:
            if not self.check_event(AliasEvent):
                self.anchors.pop(self.peek_event().anchor, None)
            return super().compose_node(parent, index)

    base: Any = _loader(is_manifest)

    class Loader(Redefining, base):  # type: ignore[misc]  # the base is chosen at run time
        def __init__(self, text: bytes | str) -> None:
            base.__init__(self, text)
            Composer.__init__(self)

    return Loader


def _construct_int(loader: Any, node: Any) -> Any:
    """Parse a 64-bit integer. Larger ones become floats, as in JSON, and 1:30 remains text."""
    text = loader.construct_scalar(node).replace("_", "").lower()
    if ":" in text or len(text) > INT_TEXT_MAX:
        return loader.construct_scalar(node)
    sign, digits = (-1, text[1:]) if text[0] == "-" else (1, text.lstrip("+"))
    for prefix, base in (("0x", 16), ("0o", 8), ("0b", 2)):
        if digits.startswith(prefix):
            value = sign * int(digits[2:], base)
            break
    else:
        octal = len(digits) > 1 and digits[0] == "0" and not set(digits) - set("01234567")
        value = sign * int(digits, 8 if octal else 10)
    return value if -(2**63) <= value < 2**64 else float(value)


def _construct_float(loader: Any, node: Any) -> Any:
    text = loader.construct_scalar(node)
    if ":" in text or len(text) > INT_TEXT_MAX:
        return text
    return loader.construct_yaml_float(node)


def _text_key(key: Any) -> str:
    if key is True:
        return "true"
    if key is False:
        return "false"
    return "null" if key is None else str(key)


def _scan(text: bytes | str, *, is_file: bool = False) -> list[str]:
    """Return the anchors that a text defines.

    Raises YamlError if it is too deep, since libyaml's recursion could overflow the stack.
    """
    import yaml

    steps = {
        yaml.ScalarEvent: 0,
        yaml.MappingStartEvent: 1,
        yaml.SequenceStartEvent: 1,
        yaml.MappingEndEvent: -1,
        yaml.SequenceEndEvent: -1,
    }
    events_max = FILE_VALUES_MAX if is_file else EVENTS_MAX
    sizes = [0]  # of the open collections
    anchors = []
    loader = _loader(False)(text)
    try:
        for number, event in enumerate(iter(loader.get_event, None)):
            if number > events_max:
                too_many = "the document has too many parts; send it as JSON"
                raise YamlError(TOO_MANY_VALUES if is_file else too_many)
            step = steps.get(type(event))
            if step is None:
                continue
            if step < 0:
                sizes.pop()
                continue
            sizes[-1] += 1
            if sizes[-1] > ITEMS_MAX:
                raise YamlError(f"line {event.start_mark.line + 1}: {TOO_MANY_ITEMS}")
            if step:
                sizes.append(0)
                if len(sizes) - 1 > DEPTH_MAX:
                    raise YamlError(TOO_DEEP)
            if event.anchor:
                anchors.append(event.anchor)
    finally:
        loader.dispose()
    return anchors


def _loader_for(anchors: list[str], is_manifest: bool) -> Any:
    """Return the loader class for a text with these anchors."""
    are_distinct = len(set(anchors)) == len(anchors)
    return _loader(is_manifest) if are_distinct else _redefining_loader(is_manifest)


def _check_size(root: Any) -> None:
    """Limit the expansion of aliases. Raises YamlError."""
    sizes: dict[int, int] = {}
    nodes = 0

    def size_of(node: Any) -> int:
        nonlocal nodes
        known = sizes.get(id(node))
        if known is not None:
            if not known:
                raise YamlError("an anchor contains itself")
            return known
        sizes[id(node)], size = 0, 1 + len(node.value) // NODE_LENGTH
        nodes += size
        for child in node.value if isinstance(node.value, list) else ():
            for each in child if isinstance(child, tuple) else (child,):
                size += size_of(each)
        sizes[id(node)] = size
        return size

    if size_of(root) - nodes > ALIASED_NODES_MAX:
        raise YamlError("the document contains excessive aliasing")


def load(text: bytes | str, problems: list[str] | None = None, *, is_manifest: bool = False) -> Any:
    """Parse the first document. Raises YamlError (a ValueError) with the message of Go's parser."""
    import yaml

    try:
        loader = _loader_for(_scan(text), is_manifest)(text)
    except yaml.YAMLError as error:
        raise YamlError(_go_words(error)) from None
    loader.problems = problems
    try:
        if not loader.check_node():
            return None
        node = loader.get_node()
        _check_size(node)
        return loader.construct_document(node)
    except yaml.YAMLError as error:
        raise YamlError(_go_words(error)) from None
    except RecursionError:
        raise YamlError(TOO_DEEP) from None
    finally:
        loader.dispose()


def _go_words(error: Exception) -> str:
    """Return the message of Go's parser, which is a port of the same C library."""
    problem = getattr(error, "problem", None)
    if not problem:
        return str(error)
    marks = (getattr(error, name, None) for name in ("context_mark", "problem_mark"))
    line: int = next((mark.line for mark in marks if mark is not None and mark.line), 0)
    if line and type(error).__name__ == "ScannerError":
        line += 1
    return f"yaml: line {line}: {problem}" if line else f"yaml: {problem}"


def load_all(text: bytes | str) -> list[Any]:
    """Parse all documents of a stream, separated by `---`. Empty ones are omitted."""
    import yaml

    try:
        loaded = yaml.load_all(text, Loader=_loader_for(_scan(text), False))  # a safe loader
        return [document for document in loaded if document is not None]
    except yaml.YAMLError as error:
        raise YamlError(str(error)) from None


def compose_all(text: str, *, is_manifest: bool = False) -> Iterator[tuple[Any, Callable[[], Any]]]:
    """Yield the syntax tree of each document, which knows its lines, with a function that gives its
    data.

    For a user's own files, which may be large. Raises YamlError, and the errors of PyYAML.
    """
    anchors = _scan(text, is_file=True)
    loader = _loader_for(anchors, is_manifest)(text)
    try:
        while loader.check_node():
            node = loader.get_node()
            if anchors:
                _check_size(node)
            yield node, partial(loader.construct_document, node)
    finally:
        loader.dispose()


@cache
def dumper(*, is_fast: bool = False) -> Any:
    """Return a safe dumper class whose output means the same to kubectl and to PyYAML."""
    import yaml

    from k8slite.api.encoding.yaml_dialect import Quoting

    base = getattr(yaml, "CSafeDumper", yaml.SafeDumper) if is_fast else yaml.SafeDumper
    return type("Dumper", (Quoting, base), {})


def dump(value: Any) -> str:
    """Format a value as readable YAML, preserving key order."""
    import yaml

    text: str = yaml.dump(value, Dumper=dumper(), sort_keys=False, default_flow_style=False)
    return text
