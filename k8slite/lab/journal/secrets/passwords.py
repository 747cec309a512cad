"""Finds passwords in scenarios, commands and config files (pure).

A password is any value of a Secret, the value of a field, variable or flag whose name says so, and
the password of a URL. Tokens and keys count too.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from k8slite.lab.journal.secrets.formats import format_matches

__all__ = ["is_password_name", "names_in", "replace_in_data", "replace_in_text"]

Replace = Callable[[str], str]
"""Is given each password, and returns what is to stand in its place."""

HIDDEN: Final = "[hidden]"
LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
CONTEXT_MAX: Final = 300
PASSWORD_NAME: Final = (
    r"(?:pass(?:word|wd|phrase)s?(?:[-_]?\d+)?|(?<!by)(?<!com)pass|pwd|(?<![a-z])pw|secret|token"
    r"|credentials?|(?:_|master)auth|(?:api|access|private|secret|license)[-_]?key)"
)
_VALUE: Final = r"""(?:"([^"\n]+)"|'((?:'"'"'|[^'\n])+)'|([^\s"'{\[|>][^\s"'&;,}]*))"""
_NEXT_WORD: Final = rf"[ \t]+(?!-){_VALUE}"
_LATER: Final = r"\b[^\n|;&]{0,300}?\s"
NAMED_PLACES: Final = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        rf"""{PASSWORD_NAME}["']?(?:[ \t]*=|:)[ \t]*{_VALUE}""",
        rf"(?<![\w-])--?[\w.-]{{0,40}}?(?<!no-){PASSWORD_NAME}{_NEXT_WORD}",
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
PLACES: Final = (re.compile(r"://[^/\s:@]*:([^/\s]+)@"), *NAMED_PLACES)
"""The patterns of places with a password, which is the group that matches."""
CODE_PLACES: Final = tuple(
    re.compile(rf"""{start}[ \t]*[br]?\\?["']([^"'\\\n]+)\\?["']""", re.IGNORECASE)
    for start in (
        rf"""{PASSWORD_NAME}\\?["']?\]?(?:: \w+)?[ \t]*(?::=|=>|=|:)""",
        rf"""(?:getenv|environ\.get)\(["']\w*{PASSWORD_NAME}["'],""",
    )
)
"""The string literals that follow code, where `PLACES` would match only the code."""
SECRET_KIND: Final = re.compile(r"""\bkind"?: *["']?Secret\b""")
SECRET_DATA: Final = re.compile(
    r"""(?m)\b(?:data|stringData)"?: *(?P<flow>\{(?:"(?:[^"\\]|\\.)*"|[^}"])*)"""
    r"""|^(?P<indent> *)(?:data|stringData): *(?P<block>(?:\n+(?P=indent) .*)+)"""
)
_QUOTED: Final = r"""(?:"((?:[^"\\]|\\.)+)"|'([^']+)')"""
SECRET_ENTRIES: Final = {
    "flow": re.compile(rf""":\s*(?:{_QUOTED}|([^\s,"'][^,\n]*))"""),
    "block": re.compile(
        rf"""\n( +)[\w."'-]+: *(?:{_QUOTED}|[|>][-+]?\n +(.*(?:\n+\1 .*)*)|([^\s"'].*))"""
    ),
}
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


class Place(NamedTuple):
    """A possible password in the text of a field."""

    text: str
    start: int
    end: int
    field: str

    @property
    def value(self) -> str:
        return self.text[self.start : self.end]

    @property
    def is_whole(self) -> bool:
        return self.end - self.start == len(self.text)

    @property
    def before(self) -> str:
        """The line up to the value."""
        return self.text[max(0, self.start - CONTEXT_MAX) : self.start].rpartition("\n")[2]

    @property
    def rest(self) -> str:
        """The line from the value on."""
        return self.text[self.start : self.start + CONTEXT_MAX].partition("\n")[0]


Spares = Callable[[Place], bool]
"""Says whether a place has code or a reference.

With it, code, login files and embedded objects are searched too. The results without it must not
change, because saved searches are identified by their hash.
"""


def is_password_name(name: object) -> bool:
    """Whether a field, variable or parameter with this name holds a password."""
    return name not in ("PWD", "OLDPWD") and bool(re.search(f"(?i){PASSWORD_NAME}$", str(name)))


def _embedded_secret_values(text: str) -> Iterator[re.Match[str]]:
    """Find the values of the Secrets in a text, such as a here-document for kubectl."""
    start = 0
    for document in re.split(r"(?m)^(?= *---)", text) if SECRET_KIND.search(text) else ():
        end = start + len(document)
        for data in SECRET_DATA.finditer(text, start, end) if SECRET_KIND.search(document) else ():
            style = "flow" if data["flow"] else "block"
            yield from SECRET_ENTRIES[style].finditer(text, *data.span(style))
        start = end


def _spans(text: str, spares: Spares | None = None, field: str = "") -> list[tuple[int, int]]:
    """Find the non-overlapping spans of passwords in a text, from left to right."""
    matches = [match for place in PLACES for match in place.finditer(text)]
    for command in NEW_SECRET.finditer(text):
        matches += LITERAL.finditer(text, *command.span())
    if spares:
        matches += (match for place in CODE_PLACES for match in place.finditer(text))
        matches += format_matches(text)
        matches = [m for m in matches if not spares(Place(text, *m.span(m.lastindex or 0), field))]
        matches += (match for match in _embedded_secret_values(text) if "{{" not in match[0])
    found: list[tuple[int, int]] = []
    for start, end in sorted(match.span(match.lastindex or 0) for match in matches):
        if (not found or found[-1][1] <= start) and not NO_PASSWORD.fullmatch(text[start:end]):
            found.append((start, end))
    return found


def replace_in_text(
    text: str, replace: Replace, *, spares: Spares | None = None, field: str = ""
) -> str:
    """Apply `replace` to each password in a text that is recognized by its surroundings."""
    for start, end in reversed(_spans(text, spares, field)):
        text = text[:start] + replace(text[start:end]) + text[end:]
    return text


def _replace_in_words(words: Sequence[str], replace: Replace, spares: Spares | None) -> list[str]:
    """Like `replace_in_text` for the words of a command, where a flag is apart from its value."""
    line = shlex.join(words)
    result = []
    start = 0
    spans = _spans(line, spares)
    for word in words:
        end = start + len(shlex.quote(word))
        own = replace_in_text(word, replace, spares=spares)
        if not _spans(word) and not (spares and "\n" in word):
            for password in (line[a:b] for a, b in spans if start <= a and b <= end):
                before, found, after = own.rpartition(password.replace("'\"'\"'", "'"))
                own = before + replace(found) + after if found else own
        result.append(own)
        start = end + 1
    return result


def replace_in_data(
    value: Any, replace: Replace, name: object = "", *, spares: Spares | None = None
) -> Any:
    """Copy a document with every password replaced. `name` is the field that holds `value`."""
    if isinstance(value, str):
        return _replace_in_field(value, replace, str(name), spares)
    if isinstance(value, list | tuple):
        if not is_password_name(name) and all(isinstance(each, str) for each in value):
            return _replace_in_words(value, replace, spares)
        return [replace_in_data(each, replace, name, spares=spares) for each in value]
    if not isinstance(value, Mapping):
        return value
    copy = {}
    for key, each in value.items():
        if value.get("kind") == "Secret" and key in ("data", "stringData") and each:
            copy[key] = _replace_in_secret(each, replace, is_encoded=key == "data")
        elif spares and _has_no_password(value, key):
            copy[key] = each
        elif name == "headers" and isinstance(each, str) and not PUBLIC_HEADER.fullmatch(str(key)):
            for part in re.findall(r'[ =]"?([^\s=;,"]{6,}=*)(?![^\s;,"])', each):
                replace(part)  # a server may log a token or a cookie without the rest
            copy[key] = each if NO_PASSWORD.fullmatch(each) else replace(each)
        else:  # the variables and headers of containers are pairs of a name and a value
            field = value.get("name") if key == "value" else key
            copy[key] = replace_in_data(each, replace, field, spares=spares)
    return copy


def _has_no_password(mapping: Mapping[str, Any], key: str) -> bool:
    """Whether a field is a CRD's schema, a selector, or the name of a key in an ExternalSecret."""
    is_key_name = key == "secretKey" and bool({"remoteRef", "secretName"} & mapping.keys())
    return is_key_name or key in ("openAPIV3Schema", "labels", "matchLabels", "selector")


def _replace_in_field(text: str, replace: Replace, field: str, spares: Spares | None) -> str:
    if spares and field == LAST_APPLIED:
        with contextlib.suppress(ValueError, RecursionError):
            applied = json.loads(text)
            replaced = replace_in_data(applied, replace, spares=spares)
            return text if replaced == applied else json.dumps(replaced)
    if is_password_name(field) and not NO_PASSWORD.fullmatch(text):
        return text if spares and spares(Place(text, 0, len(text), field)) else replace(text)
    return replace_in_text(text, replace, spares=spares, field=field)


def secret_text(encoded: str) -> str:
    """Decode a value of a Secret's `data`, unless it is binary or not valid base64."""
    try:
        return base64.b64decode(encoded, validate=True).decode()
    except ValueError:
        return encoded


def _replace_in_secret(values: Any, replace: Replace, *, is_encoded: bool) -> Any:
    if not isinstance(values, Mapping):
        return replace(str(values))
    copy = {}
    for key, each in values.items():
        new = replace(secret_text(str(each)) if is_encoded else str(each))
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
