"""Escapes property names for use in expressions. Pure."""

from __future__ import annotations

import re

RESERVED = frozenset(
    (
        "true", "false", "null", "in", "as", "break", "const", "continue", "else", "for",
        "function", "if", "import", "let", "loop", "package", "namespace", "return", "var",
        "void", "while",
    )
)  # fmt: skip
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_./-]*")


def spellings(name: str) -> tuple[str, ...]:
    """Return the names by which expressions can refer to a property.

    Reserved words work both escaped and unescaped.
    """
    if _NAME.fullmatch(name) is None:
        return ()
    if name in RESERVED:
        return f"__{name}__", name
    name = name.replace("__", "__underscores__").replace(".", "__dot__")
    return (name.replace("-", "__dash__").replace("/", "__slash__"),)


def usual_spelling(spelt: str) -> str:
    """Return a property's canonical name, which leaves reserved words unescaped.

    Keeping both spellings would double a value's size at each level.
    """
    return spelt[2:-2] if spelt[2:-2] in RESERVED and spelt == f"__{spelt[2:-2]}__" else spelt
