"""Writes the manual's list of journal records, from their classes."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from k8slite.lab.journal.codec import TYPES

INTRODUCTION: Final = """\
# Journal records

This page lists every type of record in a [journal](../scenarios/histories.md#the-journal-format), \
for people who write a checker or another tool that reads journals.
Besides the fields below, each record has its `type` and a time `t`. \
The module that each section links to explains its records and their fields.
`make docs` generates this page.
"""


def journal_records() -> str:
    """Return the page, with a section for each module that declares records."""
    rows: dict[str, list[str]] = defaultdict(list)
    for name, kind in TYPES.items():
        fields = ", ".join(f"`{field}`" for field in kind._fields[1:])
        rows[kind.__module__].append(f"- **`{name}`**: {fields or 'no further fields'}\n")
    sections = [INTRODUCTION]
    for module, lines in rows.items():
        path = module.replace(".", "/") + ".py"
        title = module.rpartition(".")[2].replace("_", " ").capitalize()
        sections.append(f"## {title}\n\nSee [{path}](../../{path}).\n\n{''.join(lines)}")
    return "\n".join(sections)
