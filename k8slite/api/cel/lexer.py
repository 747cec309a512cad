"""Splits a CEL expression into tokens, and decodes its literals. Pure.

Token kinds have the names of cel-go's grammar, because syntax errors show them.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from k8slite.api.cel.issues import ISSUES_MAX, Issue

EOF = "<EOF>"

_HEX = "[0-9a-fA-F]"
_ESCAPE = rf"""\\(?:[abfnrtv"'\\?`]|[0-3][0-7]{{2}}|[xX]{_HEX}{{2}}|u{_HEX}{{4}}|U{_HEX}{{8}})"""
_PARTIAL_ESCAPE = rf"\\(?:[0-3][0-7]?|[xX]{_HEX}?|u{_HEX}{{,3}}|U{_HEX}{{,7}})?"
# Groups have no possessive quantifiers, because early releases of Python 3.11 match those wrongly.
_STRING = "|".join(
    rf"{q}{{3}}(?:[^\\]|{_ESCAPE})*?{q}{{3}}|{q}(?:[^\\\n\r{q}]|{_ESCAPE})*{q}"
    rf"|[rR]{q}{{3}}.*?{q}{{3}}|[rR]{q}[^\n\r{q}]*+{q}"
    for q in "'\""
)
_PARTIAL_STRING = "|".join(rf"{q}(?:[^\\\n\r{q}]|{_ESCAPE})*(?:{_PARTIAL_ESCAPE})?" for q in "'\"")
_PATTERNS = {
    "space": r"[\t\n\f\r ]+|//[^\n]*",
    "STRING": _STRING,
    "BYTES": f"[bB](?:{_STRING})",
    "NUM_FLOAT": r"\d*+\.\d+(?:[eE][+-]?\d+)?|\d++[eE][+-]?\d+",
    "NUM_UINT": rf"(?:0x{_HEX}++|\d++)[uU]",
    "NUM_INT": rf"0x{_HEX}+|\d+",
    "symbol": r"(?:true|false|null|in)\b|[=!<>]=|&&|\|\||[-+*/%!?:.,<>(){}\[\]]",
    "IDENTIFIER": r"\w+",
    "ESC_IDENTIFIER": r"`[\w./ -]++`",
    # The start of a token, up to and including the first character that does not fit.
    "invalid": rf"(?:{_PARTIAL_STRING}|`[\w./ -]*|[=&|]).?|.",
}
_TOKEN = re.compile(
    "|".join(f"(?P<{kind}>{pattern})" for kind, pattern in _PATTERNS.items()), re.ASCII | re.DOTALL
)
_CONTROLS = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
_VISIBLE = str.maketrans({"\n": r"\n", "\r": r"\r", "\t": r"\t"})
_DIGITS_MAX = 20


class Token(NamedTuple):
    kind: str
    """For operators, brackets and keywords, this is their text."""
    text: str
    position: int


def tokenize(source: str) -> tuple[list[Token], list[Issue]]:
    """Return the tokens, of which the last is EOF, and an issue for each invalid token."""
    tokens, issues = [], []
    for match in _TOKEN.finditer(source):
        kind, text = match.lastgroup or "", match[0]
        if kind == "invalid":
            problem = f"Syntax error: token recognition error at: {quoted(text)}"
            issues.append(Issue(match.start(), problem))
            if len(issues) == ISSUES_MAX:
                break
        elif kind != "space":
            tokens.append(Token(text if kind == "symbol" else kind, text, match.start()))
    return [*tokens, Token(EOF, EOF, len(source))], issues


def quoted(text: str) -> str:
    """Quote a part of the source for an error message."""
    return f"'{text.translate(_VISIBLE)}'"


def decode(token: Token, sign: int = 1) -> dict[str, object]:
    """Return a literal's value as the fields of a Constant. Raises ValueError."""
    match token.kind:
        case "null":
            return {"null_value": 0}
        case "true" | "false":
            return {"bool_value": token.kind == "true"}
        case "NUM_FLOAT":
            return {"double_value": sign * float(token.text)}
        case "NUM_INT":
            return {"int64_value": sign * _integer(token.text, "int", 2**63 - (sign > 0))}
        case "NUM_UINT":
            return {"uint64_value": _integer(token.text[:-1], "uint", 2**64 - 1)}
        case "BYTES":
            octets = token.text[1:].encode().decode("latin-1")  # one character for each byte
            return {"bytes_value": _unquote(octets, "bytes").encode("latin-1")}
    return {"string_value": _unquote(token.text, "string")}


def _integer(text: str, type_name: str, most: int) -> int:
    digits = text.lstrip("0x") or "0"
    base = 16 if text.startswith("0x") else 10
    if len(digits) > _DIGITS_MAX or int(digits, base) > most:
        raise ValueError(f"invalid {'hex ' if base == 16 else ''}{type_name} literal")
    return int(digits, base)


def _unquote(text: str, type_name: str) -> str:
    is_raw, text = text[0] in "rR", text.lstrip("rR")
    quotes = 3 if text.startswith(text[0] * 3) else 1
    if (len(text) - quotes - len(text[:-quotes].rstrip("\\"))) % 2:  # also in raw strings
        raise ValueError(f"Invalid {type_name} literal: String must end with {text[:quotes]}")
    text = re.sub(r"\r\n?", "\n", text[quotes:-quotes])
    return text if is_raw else re.sub(_ESCAPE, lambda match: _unescape(match[0], type_name), text)


def _unescape(escape: str, type_name: str) -> str:
    letter = escape[1]
    if len(escape) == 2:
        return _CONTROLS.get(letter, letter)
    code = int(escape[1:], 8) if letter.isdigit() else int(escape[2:], 16)
    if letter in "uU" and type_name == "bytes":
        problem = f"Unicode escape sequence \\{letter} cannot be used in bytes literals"
    elif code > 0x10FFFF:
        problem = f"Value of {escape} exceeds Unicode limit (0x0010FFFF)"
    elif 0xD800 <= code <= 0xDFFF:
        problem = f"Unicode value {escape} is invalid"
    else:
        return chr(code)
    raise ValueError(f"Invalid {type_name} literal: Illegal escape sequence: {problem}")
