"""Puts a page together as one file, with its styles, scripts, data and Content-Security-Policy."""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Sequence
from importlib import resources
from pathlib import Path
from typing import Final

from raftkv.base.own_files import head_of
from raftkv.base.page.markup import Child, Html, render, tag
from raftkv.base.version import VERSION

_ICON: Final = (
    "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16' "
    "fill='%232f6fde'%3E%3Ccircle cx='8' cy='4' r='3.4'/%3E%3Ccircle cx='3.5' cy='12' r='2.6'/%3E"
    "%3Ccircle cx='12.5' cy='12' r='2.6'/%3E%3C/svg%3E"
)


def page(
    title: str,
    *body: Child,
    product: str = "k8slite",
    style: str = "",
    script: str = "",
    data: object = None,
    connects: bool = False,
) -> str:
    """Return a complete page, to be saved as UTF-8.

    `style` and `script` follow the shared ones and are trusted; the policy allows these and nothing
    else. `data` is embedded as JSON, in the element with the id `data`. With `connects` the script
    may send requests to the server that served the page.
    """
    styles = [_asset("page.css"), *filter(None, [style])]
    scripts = [_asset("page.js"), *filter(None, [script])]
    head = tag(
        "head",
        tag("meta", charset="utf-8"),
        tag(
            "meta", http_equiv="Content-Security-Policy", content=_policy(styles, scripts, connects)
        ),
        tag("meta", name="viewport", content="width=device-width, initial-scale=1"),
        tag("meta", name="referrer", content="no-referrer"),
        tag("title", title),
        tag("link", rel="icon", href=_ICON),
        (tag("style", Html(each)) for each in styles),
    )
    theme = tag("button", "Light / dark", type="button", id="theme", class_="quiet")
    content = tag(
        "body",
        tag("div", tag("span", f"{product} {VERSION}", class_="product"), theme, class_="topbar"),
        tag("main", body),
        None if data is None else tag("script", _json(data), type="application/json", id="data"),
        (tag("script", Html(each), type="module") for each in scripts),
    )
    return f"<!DOCTYPE html>\n{render(tag('html', head, content, lang='en'))}\n"


def is_page(path: Path) -> bool:
    """Whether a file was made by `page`, which shows by its icon."""
    head = head_of(path)
    icon = render(tag("link", rel="icon", href=_ICON)).encode()
    return head.startswith(b"<!DOCTYPE html>\n") and icon in head


def _asset(name: str) -> str:
    return resources.files(__package__).joinpath(name).read_text(encoding="utf-8")


def _json(data: object) -> Html:
    """Encode data without any `<`, since only that could end the element."""
    return Html(json.dumps(data, separators=(",", ":"), allow_nan=False).replace("<", "\\u003c"))


def _policy(styles: Sequence[str], scripts: Sequence[str], connects: bool) -> str:
    directives = [
        "default-src 'none'",
        f"style-src {' '.join(map(_digest, styles))}",
        f"script-src {' '.join(map(_digest, scripts))}",
        "img-src data:",
        "base-uri 'none'",
        "form-action 'none'",
        "require-trusted-types-for 'script'",  # so that no script can turn text into markup
    ]
    if connects:
        directives.append("connect-src 'self'")
    return "; ".join(directives)


def _digest(source: str) -> str:
    return f"'sha256-{base64.b64encode(hashlib.sha256(source.encode()).digest()).decode()}'"
