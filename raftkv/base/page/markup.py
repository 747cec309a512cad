"""Builds HTML and SVG elements, escaping all text (pure)."""

from __future__ import annotations

import html
import re
from collections.abc import Iterable
from typing import Final, TypeAlias

import attrs

VOID_ELEMENTS: Final = frozenset({"br", "col", "hr", "img", "input", "link", "meta"})
_UNPRINTABLE: Final = re.compile(
    "[\x00-\x08\x0b\x0c\x0e-\x1f\x7f\u202a-\u202e\u2066-\u2069\ud800-\udfff]"
)


@attrs.frozen
class Html:
    """Trusted markup, inserted unescaped. It is not a `str`, so text cannot be mistaken for it."""

    markup: str


Child: TypeAlias = "Html | str | int | float | Iterable[Child] | None"


def clean_text(text: str) -> str:
    """Replace control characters, direction overrides and lone surrogates with U+FFFD."""
    return _UNPRINTABLE.sub("\ufffd", text)


def render(child: Child) -> str:
    """Return the markup of an element, of escaped text, or of any nesting of them."""
    if child is None:
        return ""
    if isinstance(child, Html):
        return child.markup
    if isinstance(child, str | int | float):
        return html.escape(clean_text(str(child)))
    return "".join(render(each) for each in child)


def tag(name: str, /, *children: Child, **attributes: str | int | float | bool | None) -> Html:
    """Build an element.

    `class_` becomes `class` and `aria_label` becomes `aria-label`. Attributes that are None or
    False are left out. The policy of a page ignores `style` attributes: use classes, or SVG.
    """
    start = name
    for key, value in attributes.items():
        if value is not None and value is not False:
            start += " " + key.rstrip("_").replace("_", "-")
            if value is not True:
                start += f'="{render(value)}"'
    if name in VOID_ELEMENTS:
        return Html(f"<{start}>")
    return Html(f"<{start}>{render(children)}</{name}>")
