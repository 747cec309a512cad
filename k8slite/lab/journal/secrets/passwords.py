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

from k8slite.lab.journal.secrets.extent import Span, value_spans
from k8slite.lab.journal.secrets.formats import format_matches
from k8slite.lab.journal.secrets.vocabulary import is_generated

Replace = Callable[[str], str]
"""Is given each password, and returns what is to stand in its place."""

HIDDEN: Final = "[hidden]"
LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
CONTEXT_MAX: Final = 300
_HASHED_NAME: Final = (
    r"(?:pass(?:word|wd|phrase)s?(?:[-_]?\d+)?|(?<!by)(?<!com)pass|pwd|(?<![a-z])pw|secret|token"
    r"|credentials?|(?:_|master)auth|(?:api|access|private|secret|license)[-_]?key)"
)
"""The names that count for the hash of a saved search, which must never change."""
PASSWORD_NAME: Final = (
    rf"(?:{_HASHED_NAME}|secret[-_.]?key[-_.]?base|(?:erlang|release|node)[-_.]?cookie"
    r"|(?:encrypt(?:ion)?|signing|master|app|jwt|hmac|session|auth|account|fernet|cipher|crypto"
    r"|unseal|shared|gossip)[-_.]?key|[-_.](?:salt|pepper))"
)
SECRET_VARIABLE: Final = (
    r"(?-i:(?:[A-Z\d]+_){0,8}(?:KEYS?|SECRETS?|TOKENS?|PASS[A-Z]*|SALT|COOKIE)(?:_[A-Z\d]+){0,4})"
)
"""Matches a variable such as JWT_SECRET_V2 or STRIPE_KEY, whose value decides what it is."""
_VALUE: Final = r"""(?:"([^"\n]+)"|'((?:'"'"'|[^'\n])+)'|([^\s"'{\[|>][^\s"'&;,}]*))"""
_NEXT_WORD: Final = r"[ \t]+(?!-)"
_BLANK: Final = r"[^\S\r\n]"
"""Matches a space, a tab or a no-break space."""
_LATER: Final = r"\b[^\n|;&]{0,300}?\s"


def _lead_ins(name: str) -> tuple[str, ...]:
    """Return the patterns of the text that directly precedes a password."""
    return (
        rf"""{name}["']?(?:[ \t]*=|:)[ \t]*""",
        rf"(?<![\w-])--?[\w.-]{{0,40}}?(?<!no-){name}{_NEXT_WORD}",
        rf"\b(?:requirepass|masterauth|sentinel-pass|auth-pass[ \t]+\S+){_NEXT_WORD}",
        rf"\b(?:redis|valkey)-cli{_LATER}-a{_NEXT_WORD}",
        rf"\b(?:mysql\w*|mariadb){_LATER}(?-i:-p)",
        rf"\b(?:mongo\w*|sshpass|cqlsh|login){_LATER}(?-i:-p){_NEXT_WORD}",
    )


LEAD_INS: Final = tuple(
    re.compile(rf"{pattern}(?=\S)", re.IGNORECASE)
    for pattern in (
        *_lead_ins(PASSWORD_NAME),
        rf"""{PASSWORD_NAME}\\+":[ \t]*""",
        rf"""{PASSWORD_NAME}["']?\]?(?:{_BLANK}*(?:=>|=(?!>)|:(?![:=]))|{_BLANK}+->){_BLANK}*""",
        r"\b(?:password|identified by)[ \t]+(?=')",
        r"\b(?-i:Bearer) +(?=[\w.~+/-]{4,}[!#$%&*?@^])",
        rf"""\b(?:curl|etcdctl){_LATER}(?:-u|--user)[ =]+["']?[^\s:]+:""",
        r"temporary password is generated for \S+: ",
    )
)
"""Each is followed by a password, whose end `value_spans` finds."""
DELIMITED_PLACES: Final = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        r"""\b(?:password|identified by)[ \t]+\\?['"]([^'"\\\n]+)""",
        r"\b(?:(?-i:Bearer)|authorization: *basic) +([\w.~+/=-]+)",
        r"""\b(?:authorization|cookie)["']?: *["']?(?!basic |bearer )([^\s"'][^\n"'}]*)""",
        rf"""\b(?:curl|etcdctl){_LATER}(?:-u|--user)[ =]["']?[^\s:]+:([^\s"']+)""",
    )
)
"""The places whose syntax says where the password ends. It is the group that matches."""
URL_PLACE: Final = re.compile(r"://[^/\s:@]*:([^/\s]+)@")
HASHED_PLACES: Final = (
    URL_PLACE,
    *DELIMITED_PLACES,
    *(re.compile(pattern + _VALUE, re.IGNORECASE) for pattern in _lead_ins(_HASHED_NAME)),
)
FIRST_TOKEN: Final = re.compile(_VALUE)
"""Matches a value up to the first character that would end it in code."""
CODE_PLACES: Final = tuple(
    re.compile(rf"""{start}[ \t]*[br]?\\?["']([^"'\\\n]+)\\?["']""", re.IGNORECASE)
    for start in (
        rf"""{PASSWORD_NAME}\\?["']?\]?(?:: \w+)?[ \t]*(?::=|=>|=|:)""",
        rf"""(?:getenv|environ\.get)\(["']\w*{PASSWORD_NAME}["'],""",
    )
)
"""The string literals that follow code, where `LEAD_INS` would match only the code."""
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
LITERAL_LEAD_IN: Final = re.compile(r"""--from-literal[ =]['"]?[\w.-]+=""")
LITERAL: Final = re.compile(LITERAL_LEAD_IN.pattern + _VALUE)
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
    return _ends_with(PASSWORD_NAME, name)


def _ends_with(pattern: str, name: object) -> bool:
    return name not in ("PWD", "OLDPWD") and bool(re.search(f"(?i){pattern}$", str(name)))


def _names_password(name: object, spares: Spares | None) -> bool:
    return _ends_with(PASSWORD_NAME if spares else _HASHED_NAME, name)


def _embedded_secret_values(text: str) -> Iterator[re.Match[str]]:
    """Find the values of the Secrets in a text, such as a here-document for kubectl."""
    start = 0
    for document in re.split(r"(?m)^(?= *---)", text) if SECRET_KIND.search(text) else ():
        end = start + len(document)
        for data in SECRET_DATA.finditer(text, start, end) if SECRET_KIND.search(document) else ():
            style = "flow" if data["flow"] else "block"
            yield from SECRET_ENTRIES[style].finditer(text, *data.span(style))
        start = end


def span_of(match: re.Match[str]) -> Span:
    """Return the span of the password in the match of a place."""
    return match.span(match.lastindex or 0)


def _hashed_spans(text: str) -> Iterator[Span]:
    for place in HASHED_PLACES:
        yield from map(span_of, place.finditer(text))
    for command in NEW_SECRET.finditer(text):
        yield from map(span_of, LITERAL.finditer(text, *command.span()))


def _literal_spans(text: str, spares: Spares, field: str) -> Iterator[Span]:
    places = (URL_PLACE, *DELIMITED_PLACES, *CODE_PLACES)
    matches = [match for place in places for match in place.finditer(text)]
    for span in map(span_of, (*matches, *format_matches(text))):
        if not spares(Place(text, *span, field)):
            yield span
    lead_ins = [match for pattern in LEAD_INS for match in pattern.finditer(text)]
    for command in NEW_SECRET.finditer(text):
        lead_ins += LITERAL_LEAD_IN.finditer(text, *command.span())
    for start in (lead_in.end() for lead_in in lead_ins):
        token = FIRST_TOKEN.match(text, start)
        if token and NO_PASSWORD.fullmatch(token[token.lastindex or 0]):
            continue
        if token and spares(Place(text, *span_of(token), field)):
            continue
        spans = list(value_spans(text, start))
        yield from (span for span in spans if not spares(Place(text, *span, field)))
        if token and spans:
            yield span_of(token)
    yield from (span_of(match) for match in _embedded_secret_values(text) if "{{" not in match[0])


def _spans(text: str, spares: Spares | None = None, field: str = "") -> list[Span]:
    """Find the non-overlapping spans of passwords in a text, from left to right."""
    spans = _literal_spans(text, spares, field) if spares else _hashed_spans(text)
    found: list[Span] = []
    for start, end in sorted(spans, key=lambda span: (span[0], -span[1] if spares else span[1])):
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


def _spares_nothing(place: Place) -> bool:
    return False


def _replace_in_words(words: Sequence[str], replace: Replace, spares: Spares | None) -> list[str]:
    """Like `replace_in_text` for the words of a command, where a flag is apart from its value."""
    line = shlex.join(words)
    result = []
    start = 0
    spans = _spans(line, spares)
    for word in words:
        end = start + len(shlex.quote(word))
        own = replace_in_text(word, replace, spares=spares)
        if not _spans(word, spares and _spares_nothing) and not (spares and "\n" in word):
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
        if not _names_password(name, spares) and all(isinstance(each, str) for each in value):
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
    if spares and re.fullmatch(SECRET_VARIABLE, field) and is_generated(text):
        return replace(text)
    if _names_password(field, spares) and not NO_PASSWORD.fullmatch(text):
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
                is_inherited = is_name and isinstance(each, str) and not _names_password(key, None)
                yield from names_in(each, is_inherited or key in NAMING_KEYS)
    elif isinstance(value, list | tuple):
        for each in value:
            yield from names_in(each, is_name and isinstance(each, str))
    elif is_name and isinstance(value, str):
        yield value
