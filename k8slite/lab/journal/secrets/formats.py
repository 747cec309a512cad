"""Finds the passwords in connection strings and in the login files of databases. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

_PATTERNS: Final = {
    "URL": r"""://[^/\s:"'\[]{0,200}:(?!\d+[/?,])([^\s@"']{1,200}(?:@[^\s@/"',]{0,200})*)@""",
    "URL with a quote in its password": (
        r"""://[\w.-]{0,64}:([^\s@/"']{0,200}["'](?![,:}\]])[^\s@]{0,200})@\w"""
    ),
    "URL with a token": r"://([\w.~%+=-]{20,200})@",
    "HTTP URL with a short token": (
        r"https?://((?=[\w.~%+=-]*?(?:\d|(?-i:[a-z][A-Z])))[\w.~%+=-]{8,19})@"
    ),
    "DSN of Go's MySQL driver, or a URL without a scheme": (
        r"""(?<![\w.:/@-])(?!(?:jdbc|from|to|mailto):)"""
        r"""[a-z_][\w.-]{0,63}:(?!//|\d{2,5}[,;])([^\s"']{1,200}?)@"""
        r"(?:[a-z0-9-]*\(|/\w|(?!sha\d)[\w.-]+:\d{2,5}\b)"
    ),
    "Go's error for a URL whose password has a slash": (
        r"""(?m)^[^@\n]*@.*\binvalid port \\?":([^"\\]+)\\?" after host"""
    ),
    "Oracle": r"""(?:jdbc:oracle:\w+:|\bsqlplus +(?:-\w+ +)*)[\w$#]+/"?([^\s"@]+)""",
    ".pgpass": (
        r"""(?<![^\s"'=])(?![0-9a-f:]+(?!\S))[\w.*/-]+:(?:[1-6]?[56]\d{3}|\*):[\w.*-]+:[\w.*@-]+:"""
        r"""([^\s"']+)"""
    ),
    "PgBouncer's userlist.txt": (
        r"""(?m)(?:^[ \t]*|[:=] *|')"[a-z][\w.@-]*"[ \t]+"((?:[^"\n]|"")+)"[ \t]*(?:\r?$|'|\\n)"""
    ),
    ".netrc": r"\b(?:machine +\S+|default)\s+login +\S+\s+password +(\S+)",
    "XML": r"<[\w.-]{0,40}(?:password|passwd|secret|token)>([^<\n]+)</",
    "MySQL": r"""\bidentified with \w+ (?:by|as) +\\?['"]([^'"\\\n]+)""",
}
FORMATS: Final = tuple(re.compile(pattern, re.IGNORECASE) for pattern in _PATTERNS.values())
ACL_USER: Final = re.compile(
    r"""(?i)(?<![\w-])(?:set)?user +[^\s"']+(?= +['"]?(?:on\b|off\b|reset|[~+>]))"""
    r"""(?: +(?:[a-z-]+\b|[~&+%#<>-][^\s"']*|(["'])[~&+%#<>-][^\s"']*\1))+"""
)
"""Matches a user of Redis with its rules. A quote ends them, so a redirection is no rule."""
ACL_PASSWORD: Final = re.compile(r""" ['"]?[<>]([^\s"']+)""")


def format_matches(text: str) -> Iterator[re.Match[str]]:
    """Yield a match for each password, which is the match's last group."""
    for pattern in FORMATS:
        yield from pattern.finditer(text)
    for user in ACL_USER.finditer(text):
        yield from ACL_PASSWORD.finditer(text, *user.span())
