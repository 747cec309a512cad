"""Offline HTML pages in one style, for all reports. Every `str` is escaped; only `Html` is markup.

page("leader-kill", banner("pass", "leader-kill", "All checks hold."),
     section("Checks", table(["Check", "Measured"], [["write gap", "180 ms"]])))
"""

from __future__ import annotations

from raftkv.base.page.blocks import badge, banner, code, command, diff, facts, section, table
from raftkv.base.page.markup import Child, Html, clean_text, tag
from raftkv.base.page.shell import is_page, page

__all__ = [
    "Child",
    "Html",
    "badge",
    "banner",
    "clean_text",
    "code",
    "command",
    "diff",
    "facts",
    "is_page",
    "page",
    "section",
    "table",
    "tag",
]
