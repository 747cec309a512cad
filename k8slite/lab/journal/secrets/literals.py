"""Tells literal passwords from the code and the references that stand in their place. Pure.

`token = request.headers.get("X-Token")` and `existingSecret: db` match the patterns for passwords,
but hiding them would break the program. Only clear cases are spared. A value that could be either
is doubtful: it is hidden, and the user is asked to check the line.
"""

from __future__ import annotations

import enum
import re
from bisect import bisect_right
from collections.abc import Container
from functools import lru_cache
from typing import Final

from k8slite.lab.journal.secrets.passwords import Place, is_password_name

SOURCE_FILE: Final = re.compile(r"\.(?:py|[mc]?js|[jt]sx?|go|rb|lua|java|groovy|kt|php|pl|rs|cs)$")
SOURCE_LINE: Final = re.compile(
    r"(?m)^[ \t]*(?:import [\w{(\"]|from [\w.]+ import |(?:async )?(?:def|func) [\w(]"
    r"|(?:const|let|var|local) \w+ =|<\?php)"
)
KEY: Final = re.compile(r"""([\w./-]+)["']?[ \t]*[:=]?[ \t]*["']?$""")
STRING: Final = re.compile(r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'""")
NOT_CODE: Final = re.compile(
    r"""("{3}|'{3}|`)[\s\S]*?\1|<<[<~-]?['"]?([A-Z]+)\b[\s\S]*?\2|/\*[\s\S]*?\*/|=\s*\[\[[^]]*"""
    r"""|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|(?:#|//|-- ).*"""
)
"""Matches the strings, here-documents and comments of common languages."""
STOP_WORD: Final = re.compile(
    r"(?i)(?:an?|any|the|and|or|your|please|not|no|must|optional"
    r"|for|from|with|to|in|if|when|unless|is|are|was|has|can|will|should)"
)
PROSE: Final = re.compile(rf"{STOP_WORD.pattern} +[a-z]")
COMMENT: Final = re.compile(r"(?:^|\s)#")
PLACEHOLDER: Final = re.compile(
    r"\{\{.*|[#%]?\{[A-Za-z_.\[\]']*\}|%(?:\(\w+\))?[svq](?:\\n)?|%env\(.*|<[%?].*|<[a-zA-Z_-]+>"
    r"|__[A-Z_]+__|\$\d|\$[A-Z]+_\w+|\$_.*|`[a-z]+|\\n?|\W{1,2}|null|None|nil|undefined|True|False"
    r"|(?:vault:|ref\+\w+:|arn:aws:|file:/|env:|os\.environ/).+|!(?:secret|env|env_var|ENV)"
)
EXPRESSION: Final = re.compile(
    r"""[(!]*(?:await |new )?(?:[A-Za-z_$]\w*(?:(?:\??\.|->|::?)[A-Za-z_]\w*)+[(\[].*[)\]]"""
    r"""|[A-Za-z_$]\w*[(\[](?:["'].*["'].*[)\]]|\)(?![^\s;,.]))"""
    r"""|(?:process\.env|ngx\.var)\.|[a-z]+(?:_[a-z]+|[A-Z][a-z]+)+\([\w, .=]*\)(?![^\s;,.])"""
    r"""|(?:self|this|settings|config|cfg|args|var|env)\.[\w.]*(?i:password|token|secret|key)\b)"""
)
"""Matches code in any text: calls and attributes that nobody would choose as a password."""
KEYWORDS: Final = frozenset((
    "str", "string", "String", "bytes", "int", "bool", "any", "await", "async", "new", "not",
    "return", "raise", "break", "continue", "lambda", "function", "None", "True", "False", "null",
    "nil", "true", "false",
))  # fmt: skip
VOCABULARY: Final = re.compile(
    r"(?i)bearer (?:tokens?|realm=?|error=?|auth[a-z]*)\.?|credentials (?:include|omit|same-origin)"
    r"|authorization (?:bearer|basic|token)|.*token bearer"
)
OBJECT_NAME: Final = re.compile(r"[a-z0-9][a-z0-9.-]*(?:/[a-z0-9][a-z0-9.-]*)?")
REFERENCE_KEY: Final = re.compile(
    r"(?i).*existing.*secret.*|.*(?:pull|tls|ssl|cert|certificate|from|env(?:vars)?)[-_.]?secret"
    r"|(?:.*[-_.])?ca[-_]?secret|.*(?:password|credentials)[-_]?secret|checksum/.*|.*ingress.*/.*secret"
)
REFERENCE_VALUE: Final = re.compile(r".+-(?:credentials|creds|tls|certs?)")


class Reading(enum.Enum):
    LITERAL = enum.auto()
    DOUBTFUL = enum.auto()
    CODE = enum.auto()
    REFERENCE = enum.auto()


@lru_cache(maxsize=4)
def is_source_code(text: str, field: str) -> bool:
    return bool(SOURCE_FILE.search(field) or SOURCE_LINE.search(text))


@lru_cache(maxsize=4)
def _code_borders(source: str) -> list[int]:
    """Return the offsets at which code ends and starts again, in turn."""
    return [offset for found in NOT_CODE.finditer(source) for offset in found.span()]


def reading_of(place: Place, secret_names: Container[str]) -> Reading:
    """Decide what a possible password is. `secret_names` are the Secrets that objects refer to."""
    value = place.value
    found = KEY.search(place.before[-100:])
    key = place.field if place.is_whole else found[1] if found else ""
    may_name_secret = key.lower().endswith(("secret", "credentials"))
    if REFERENCE_KEY.fullmatch(key) and (OBJECT_NAME.fullmatch(value) or key.endswith("Key")):
        return Reading.REFERENCE
    if may_name_secret and (value in secret_names or REFERENCE_VALUE.fullmatch(value)):
        return Reading.REFERENCE
    if PLACEHOLDER.fullmatch(value) or VOCABULARY.fullmatch(f"{key} {value.strip()}"):
        return Reading.CODE
    if not place.is_whole and (reading := _reading_in_text(place)) is not Reading.LITERAL:
        return reading
    may_be_name = may_name_secret or key.lower().endswith("secretkey")
    return Reading.DOUBTFUL if may_be_name and OBJECT_NAME.fullmatch(value) else Reading.LITERAL


def _reading_in_text(place: Place) -> Reading:
    value = place.value
    if variable := re.fullmatch(r"\$([A-Za-z_]\w*)\)*", value):
        is_variable = re.fullmatch(r"[a-z]+(_[a-z]+)+", variable[1]) or _is_variable(
            variable[1], place.text
        )
        return Reading.CODE if is_variable else Reading.DOUBTFUL
    if re.search(r"\w +$", place.before) and STOP_WORD.fullmatch(value):
        return Reading.CODE  # a sentence such as "set masterauth with CONFIG SET"
    is_in_string = bool(re.search("[\"']", STRING.sub("", place.before)))
    if place.before.endswith(("'", '"')):
        # In "password=" + word + "!", the supposed value lies between two strings.
        is_between = not is_in_string and re.match(r"\s*[+,).%;]|\s+(?:in|if|else|and|or) ", value)
        return Reading.CODE if is_between else Reading.LITERAL
    if EXPRESSION.match(place.rest) or re.match(r"""["'] *[+.]|[bfr]["']""", place.rest):
        return Reading.CODE
    if is_source_code(place.text, place.field):
        if bisect_right(_code_borders(place.text), place.start) % 2 == 0:
            return Reading.CODE if _is_operand(place) else Reading.DOUBTFUL
        is_prose = PROSE.match(place.rest) or re.match(r"\s*:(?:param|type) ", place.before)
        return Reading.CODE if is_prose else Reading.DOUBTFUL
    if COMMENT.search(place.before) and PROSE.match(place.rest):
        return Reading.CODE
    if re.match(r"[A-Za-z]+ [a-z]+\b|[A-Za-z]+(_[A-Za-z]+)+$", place.rest):
        return Reading.DOUBTFUL
    return Reading.DOUBTFUL if re.match(r"[A-Za-z_]\w*[.(\[]|\*\w", value) else Reading.LITERAL


def _is_operand(place: Place) -> bool:
    """Whether a value outside strings and comments is code.

    Without a file suffix, the text may be a shell script or a config file that only embeds code.
    """
    if SOURCE_FILE.search(place.field):
        return not re.match(r"\d{3}", place.value)
    if re.match(r"[(!*@]*[A-Za-z_][\w.]*[(\[](?!.*[)\]]\w)|\($|-?\d\b", place.value):
        return True
    name = re.match(r"[(!*@]*([A-Za-z_]\w*)", place.value)
    return name is not None and (name[1] in KEYWORDS or _is_variable(name[1], place.text))


def _is_variable(name: str, text: str) -> bool:
    """Whether the text defines or imports this name, or it is a usual name for a password."""
    is_usual = is_password_name(name) and re.fullmatch(r"(?:[A-Z]+_)+[A-Z]+|token|password", name)
    defined = rf"\b{name}[ \t]*:?=|(?:[(,{{]\s*|\b(?:as|for|import|read|let|var|set) \$?){name}\b"
    return bool(is_usual or re.search(defined, text))
