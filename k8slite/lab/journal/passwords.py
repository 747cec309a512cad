"""Finds passwords in scenarios, commands and config files (pure).

A password is any value of a Secret, the value of a field, variable or flag whose name says so, and
the password of a URL. Tokens and keys count too.
"""

from __future__ import annotations

import base64
import contextlib
import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

__all__ = ["is_password_name", "names_in", "replace_in_data", "replace_in_text"]

Replace = Callable[[str], str]
"""Is given each password, and returns what is to stand in its place."""

_NAME: Final = (
    r"(?:pass(?:word|wd|phrase)s?(?:[-_]?\d+)?|(?<!by)(?<!com)pass|pwd|(?<![a-z])pw|secret|token"
    r"|credentials?|(?:_|master)auth|(?:api|access|private|secret|license)[-_]?key)"
)
_VALUE: Final = r"""(?:"([^"\n]+)"|'((?:'"'"'|[^'\n])+)'|([^\s"'{\[|>][^\s"'&;,}]*))"""
_NEXT_WORD: Final = rf"[ \t]+(?!-){_VALUE}"
_LATER: Final = r"\b[^\n|;&]{0,300}?\s"
PLACES: Final = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        r"://[^/\s:@]*:([^/\s]+)@",
        rf"""{_NAME}["']?(?:[ \t]*=|:)[ \t]*{_VALUE}""",
        rf"(?<![\w-])--?[\w.-]{{0,40}}?(?<!no-){_NAME}{_NEXT_WORD}",
        rf"\b(?:requirepass|masterauth|sentinel-pass|auth-pass[ \t]+\S+){_NEXT_WORD}",
        r"""\b(?:password|identified by)[ \t]+\\?['"]([^'"\\\n]+)""",
        r"\b(?:(?-i:Bearer)|authorization: *basic) +([\w.~+/=-]+)",
        r"""\b(?:authorization|cookie)["']?: *["']?(?!basic |bearer )([^\s"'][^\n"'}]*)""",
        rf"\b(?:redis|valkey)-cli{_LATER}-a{_NEXT_WORD}",
        rf"\b(?:mysql\w*|mariadb){_LATER}(?-i:-p){_VALUE}",
        rf"\b(?:mongo\w*|sshpass|cqlsh|login){_LATER}(?-i:-p){_NEXT_WORD}",
        rf"""\b(?:curl|etcdctl){_LATER}(?:-u|--user)[ =]["']?[^\s:]+:([^\s"']+)""",
    )
)
"""The patterns of places with a password, which is the group that matches."""
NEW_SECRET: Final = re.compile(r"\bsecret generic\b(?:\\\n|[^\n])*")
LITERAL: Final = re.compile(rf"""--from-literal[ =]['"]?[\w.-]+={_VALUE}""")
NO_PASSWORD: Final = re.compile(
    r"\$[({].*|\$[A-Z_]+|(?:/[a-z0-9_.-]+){2,}|true|false|yes|no|on|off|\[hidden.*|"
)
"""Matches values that are not passwords: references to variables, paths, and switches."""
PUBLIC_HEADER: Final = re.compile(
    r"(?i)accept(-.+)?|content-.+|host|user-agent|cache-control|origin|range|x-forwarded-(for|host|proto)"
)
"""Matches the HTTP headers that carry no credential. Any other header may."""
NAMING_KEYS: Final = (
    "name", "namespace", "kind", "apiVersion", "image", "labels", "matchLabels", "selector", "app",
    "pods", "target", "peers", "load", "use", "ref", "window", "role", "service", "serviceName",
)  # fmt: skip


def is_password_name(name: object) -> bool:
    """Whether a field, variable or parameter with this name holds a password."""
    return name not in ("PWD", "OLDPWD") and bool(re.search(f"(?i){_NAME}$", str(name)))


def _spans(text: str) -> list[tuple[int, int]]:
    """Find the non-overlapping spans of passwords in a text, from left to right."""
    matches = [match for place in PLACES for match in place.finditer(text)]
    for command in NEW_SECRET.finditer(text):
        matches += LITERAL.finditer(text, *command.span())
    found: list[tuple[int, int]] = []
    for start, end in sorted(match.span(match.lastindex or 0) for match in matches):
        if (not found or found[-1][1] <= start) and not NO_PASSWORD.fullmatch(text[start:end]):
            found.append((start, end))
    return found


def replace_in_text(text: str, replace: Replace) -> str:
    """Apply `replace` to each password in a text that is recognized by its surroundings."""
    for start, end in reversed(_spans(text)):
        text = text[:start] + replace(text[start:end]) + text[end:]
    return text


def _replace_in_words(words: Sequence[str], replace: Replace) -> list[str]:
    """Like `replace_in_text` for the words of a command, where a flag is apart from its value."""
    line = shlex.join(words)
    result = []
    start = 0
    spans = _spans(line)
    for word in words:
        end = start + len(shlex.quote(word))
        own = replace_in_text(word, replace)
        if not _spans(word):
            for password in (line[a:b] for a, b in spans if start <= a and b <= end):
                before, found, after = own.rpartition(password.replace("'\"'\"'", "'"))
                own = before + replace(found) + after if found else own
        result.append(own)
        start = end + 1
    return result


def replace_in_data(value: Any, replace: Replace, name: object = "") -> Any:
    """Copy a document with every password replaced. `name` is the field that holds `value`."""
    if isinstance(value, str):
        if is_password_name(name) and not NO_PASSWORD.fullmatch(value):
            return replace(value)
        return replace_in_text(value, replace)
    if isinstance(value, list | tuple):
        if not is_password_name(name) and all(isinstance(each, str) for each in value):
            return _replace_in_words(value, replace)
        return [replace_in_data(each, replace, name) for each in value]
    if not isinstance(value, Mapping):
        return value
    copy = {}
    for key, each in value.items():
        if value.get("kind") == "Secret" and key in ("data", "stringData") and each:
            copy[key] = _replace_in_secret(each, replace, is_encoded=key == "data")
        elif name == "headers" and isinstance(each, str) and not PUBLIC_HEADER.fullmatch(str(key)):
            for part in re.findall(r'[ =]"?([^\s=;,"]{6,}=*)(?![^\s;,"])', each):
                replace(part)  # a server may log a token or a cookie without the rest
            copy[key] = each if NO_PASSWORD.fullmatch(each) else replace(each)
        else:  # the variables and headers of containers are pairs of a name and a value
            copy[key] = replace_in_data(each, replace, value.get("name") if key == "value" else key)
    return copy


def _replace_in_secret(values: Any, replace: Replace, *, is_encoded: bool) -> Any:
    if not isinstance(values, Mapping):
        return replace(str(values))
    copy = {}
    for key, each in values.items():
        text = str(each)
        with contextlib.suppress(ValueError):
            text = base64.b64decode(text, validate=True).decode() if is_encoded else text
        new = replace(text)
        copy[key] = base64.b64encode(new.encode(errors="replace")).decode() if is_encoded else new
    return copy


def names_in(value: Any, is_name: bool = False) -> Iterator[str]:
    """Yield the strings that a document uses as names, which must stay readable in a journal."""
    if isinstance(value, Mapping):
        for key, each in value.items():
            if key not in ("data", "stringData", "env"):
                is_inherited = is_name and isinstance(each, str) and not is_password_name(key)
                yield from names_in(each, is_inherited or key in NAMING_KEYS)
    elif isinstance(value, list | tuple):
        for each in value:
            yield from names_in(each, is_name and isinstance(each, str))
    elif is_name and isinstance(value, str):
        yield value
