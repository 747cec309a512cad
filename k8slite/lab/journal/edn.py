"""Reads and writes EDN, the notation of Jepsen's histories, as the values that JSON has. Pure.

Keywords, symbols and characters become strings, and lists and sets become lists. Tags are dropped.

A parser in Python is too slow for millions of operations. So many maps at once are rewritten as
JSON, with a few operations on the whole text, and decoded by the C code of `json`. Whatever that
does not understand becomes invalid JSON, and only such maps are left to the parser.
"""

from __future__ import annotations

import functools
import json
import re
from collections.abc import Iterator
from typing import Any, Final

DEPTH_MAX: Final = 100
CHUNK_CHARACTERS: Final = 1 << 16
CLOSERS: Final = {"[": "]", "(": ")", "{": "}", "#{": "}"}
CONSTANTS: Final = {"nil": None, "null": None, "true": True, "false": False}
CHARACTERS: Final = {"newline": "\n", "return": "\r", "space": " ", "tab": "\t"}

_WORD: Final = r'[^\s,\[\](){}";\\\x00\x01]'
SPACE: Final = re.compile(r"(?:[\s,]+|;[^\n]*)*+")
TOKEN: Final = re.compile(
    rf'#[{{_]|[\[\](){{}}]|"(?:[^"\\]+|\\.)*+"|\\.{_WORD}*|{_WORD}+', re.DOTALL
)
NUMBER: Final = re.compile(
    r"([-+]?\d+)N?|([-+]?0x[\da-fA-F]+)|([-+]?\d+(?:\.\d*)?(?:[eE][-+]?\d+)?)M?", re.ASCII
)
BETWEEN_MAPS: Final = re.compile(r"(\}[\s,]*)(?=\{|#[a-z])")
STRING: Final = re.compile(r'("(?:[^"\\\x01]+|\\[^\x01])*+")')
KEYWORD: Final = re.compile(rf":(?<=[,\[({{]:)({_WORD}+)")
RECORD_TAG: Final = re.compile(r"#(?<=[\x01,\[]#)[a-z][\w./-]*,?(?=\{)")
REWRITES: Final = (
    ("[,", "["),
    (",]", "]"),
    ("][", "],["),
    (",nil", ",null"),
    ("[nil", "[null"),
)
NESTED_REWRITES: Final = (
    ("{", '{"map":['),
    ("}", "]}"),
    ('#{"map"', '{"set"'),
    ("(", '{"list":['),
    (")", '],"list":0}'),
)


class EdnError(ValueError):
    """A text is not EDN, at the index `at`."""

    def __init__(self, problem: str, at: int) -> None:
        super().__init__(problem)
        self.at = at


class Keyword(str):
    """A string that is written as a keyword."""

    __slots__ = ()


def written(value: Any) -> str:
    """A value of JSON as EDN, on one line."""
    if type(value) is int:  # most values of a history, for which `json` is slow
        return str(value)
    if isinstance(value, Keyword):
        return written_keyword(value)
    if isinstance(value, dict):
        return "{" + ", ".join(f"{written(k)} {written(v)}" for k, v in value.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + " ".join(map(written, value)) + "]"
    return "nil" if value is None else json.dumps(value)


@functools.lru_cache
def written_keyword(word: str) -> str:
    """A word as a keyword, or as a string if no keyword can spell it."""
    return f":{word}" if re.fullmatch(r"[A-Za-z][\w?!*+.-]*", word, re.ASCII) else json.dumps(word)


def read_values(text: str) -> Iterator[tuple[int, Any]]:
    """Each value of a text, or of the one vector that it is, with its index. Raises EdnError."""
    at = _skip(text, 0)
    closer = {"[": "]", "(": ")"}.get(text[at : at + 1], "")
    at = _skip(text, at + len(closer))
    rewritten: dict[int, tuple[str, int]] = {}
    rewritten_to = 0
    while at < len(text) and text[at] != closer:
        if at >= rewritten_to:
            rewritten, rewritten_to = _rewrite(text, at)
        try:
            piece, end = rewritten[at]
            value = _decoded(piece)
        except (KeyError, ValueError, TypeError, RecursionError):
            value, end = read_value(text, at)
            end = _skip(text, end)
        yield at, value
        at = end
    if closer and at == len(text):
        raise EdnError(f"the closing {closer} is missing; is the file cut short?", at)
    if closer and (at := _skip(text, at + 1)) < len(text):
        raise EdnError(f"there is more after the closing {closer}", at)


def read_value(text: str, at: int, depth: int = 0) -> tuple[Any, int]:
    """The value that begins at or after an index, and the index of its end. Raises EdnError."""
    at = _skip(text, at, depth)
    if depth > DEPTH_MAX:
        raise EdnError(f"values are nested more than {DEPTH_MAX} deep", at)
    found = TOKEN.match(text, at)
    if found is None or found[0] in "])}":
        if at == len(text) or text[at] == '"':
            raise EdnError("a value does not end; is the file cut short?", at)
        raise EdnError(f"{text[at]!r} is out of place", at)
    token = found[0]
    if token in CLOSERS:
        return _collection(text, at, token, depth)
    if text.startswith('#"', at) and (pattern := TOKEN.match(text, at + 1)):
        return pattern[0][1:-1], pattern.end()  # Clojure's regular expressions have other escapes
    if token[0] == "#" and token[:2] not in ("##", "#'"):
        return read_value(text, found.end(), depth + 1)
    try:
        return _atom(token), found.end()
    except ValueError:
        raise EdnError(f"{token[:40]!r} is not a valid string or number", at) from None


def _skip(text: str, at: int, depth: int = 0) -> int:
    """The index after any spaces, commas, comments and discarded values."""
    while True:
        found = SPACE.match(text, at)
        at = found.end() if found else at
        if not text.startswith("#_", at):
            return at
        if depth > DEPTH_MAX:
            raise EdnError(f"values are nested more than {DEPTH_MAX} deep", at)
        at = read_value(text, _skip(text, at + 2, depth + 1), depth + 1)[1]


def _collection(text: str, start: int, opener: str, depth: int) -> tuple[Any, int]:
    items = []
    at = start + len(opener)
    while not text.startswith(CLOSERS[opener], at := _skip(text, at, depth)):
        if at == len(text):
            raise EdnError(f"this {opener} is never closed; is the file cut short?", start)
        item, at = read_value(text, at, depth + 1)
        items.append(item)
    if opener == "{" and len(items) % 2:
        raise EdnError("a key of this map has no value", start)
    return _map(items) if opener == "{" else items, at + 1


def _atom(token: str) -> Any:
    if token[0] == ":":
        return token[1:]
    if token[0] == '"':
        return json.loads(token, strict=False)
    if token[0] == "\\":
        is_code = len(token) == len(r"\u0000") and token[1] == "u"
        return json.loads(f'"{token}"') if is_code else CHARACTERS.get(token[1:], token[1:])
    if number := NUMBER.fullmatch(token):
        whole, hexadecimal, fraction = number.groups()
        return float(fraction) if fraction else int(whole) if whole else int(hexadecimal, 16)
    return CONSTANTS.get(token, token)


def _map(items: list[Any]) -> dict[str, Any]:
    """A map from keys and values in turn. JSON has only strings as keys."""
    keys = (key if type(key) is str else _key_text(key) for key in items[::2])
    return dict(zip(keys, items[1::2], strict=True))


def _key_text(key: Any) -> str:
    # Quotes would be escaped again in each map that is itself a key, and so double in number.
    return json.dumps(key).replace('"', "'").replace("\\", "/")


def _rewrite(text: str, start: int) -> tuple[dict[int, tuple[str, int]], int]:
    """Convert the next chunk of EDN maps to JSON.

    Returns each map's JSON and end position by its start position, and the end of the chunk.
    """
    last = BETWEEN_MAPS.search(text, start + CHUNK_CHARACTERS)
    stop = last.end() if last else len(text)
    # Two characters further, the map that follows the chunk's last one can be recognized.
    parts = BETWEEN_MAPS.split(text[start : stop + 2])
    maps, gaps = parts[:-1:2], parts[1::2]
    joined = "\x01" + "\x01".join(maps)
    if "\x00" in joined or joined.count("\x01") != len(maps):
        return {}, stop
    found = {}
    for original, gap, piece in zip(maps, gaps, _as_json(joined).split("\x01")[1:], strict=True):
        end = start + len(original) + len(gap)
        if original[:1] in ("{", "#") and not _may_be_deep(piece):
            found[start] = piece, end
        start = end
    return found, stop


def _may_be_deep(piece: str) -> bool:
    return len(piece) > 2 * DEPTH_MAX and piece.count("[") >= DEPTH_MAX


def _as_json(maps: str) -> str:
    """Rewrite maps that each follow a \\x01 and lack their closing brace, as unclosed arrays."""
    parts = STRING.split(maps)
    code = ",".join("\x00".join(parts[::2]).replace(",", " ").split())
    if "#" in code:
        code = RECORD_TAG.sub("", code)
    code = '"'.join(KEYWORD.split(code)).replace("\x01{", "\x01[")
    is_flat = not any(bracket in code for bracket in "{}()")
    for old, new in REWRITES if is_flat else (*NESTED_REWRITES, *REWRITES):
        code = code.replace(old, new)
    parts[::2] = code.split("\x00")
    return "".join(parts)


def _nested(pairs: list[tuple[str, Any]]) -> Any:
    """The map, set or list that `NESTED_REWRITES` have written as an object."""
    match pairs:
        case [("map", list(items))]:
            return _map(items)
        case [("set", list(items))] | [("list", list(items)), ("list", 0)]:
            return items
    raise ValueError("the brackets do not match")


_DECODER: Final = json.JSONDecoder(object_pairs_hook=_nested, parse_constant=str, strict=False)


def _decoded(piece: str) -> dict[Any, Any]:
    items, end = _DECODER.raw_decode(piece + "]")
    if end <= len(piece):
        raise ValueError("the map ends early")
    pairs = iter(items)
    return dict(zip(pairs, pairs, strict=True))
