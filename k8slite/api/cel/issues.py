"""Formats the errors of the CEL parser and type checker as kube-apiserver does. Pure."""

from __future__ import annotations

from typing import NamedTuple

ISSUES_MAX = 20
TOO_DEEP = "the expression is nested too deeply"


class Issue(NamedTuple):
    position: int
    """The offset in the source, in code points."""
    text: str


class InvalidExpression(RuntimeError):
    """Raised when the expression has syntax errors or type errors, or exceeds a limit."""


def describe(source: str, *issues: Issue) -> str:
    """Format each issue with its line of the source and a caret under its position."""
    lines = []
    for position, text in issues:
        *above, left = source[:position].split("\n")
        lines.append(f"ERROR: <input>:{len(above) + 1}:{len(left) + 1}: {text}")
        line = left + source[position:].partition("\n")[0]
        if line:
            dots = "".join("." if char.isascii() else "．" for char in left)
            caret = "^" if source[position : position + 1].isascii() else "＾"
            lines += (" | " + line.replace("\t", " "), f" | {dots}{caret}")
    return "\n".join(lines)
