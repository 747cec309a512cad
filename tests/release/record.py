"""Reads and writes the record, and decides whether a former use still works. Pure."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import NamedTuple


class Fact(NamedTuple):
    """Something that a release offered.

    `group` is a module, a command (`> raftkv get`), or a line that was run (`$ raftkv get a`).
    The defaults in a module (`= raftkv.client`) and the routes of a server are groups too.
    `name` is a name, flag or JSON field in it, or empty for the group itself. `detail` says how it
    is used, as a word and its parts: `def a b= * c`, `values 1..1`, `code 2`.
    """

    group: str
    name: str = ""
    detail: str = ""

    @property
    def kind(self) -> str:
        """What the group is: `module`, `defaults`, `command` or `probe`."""
        return {"$ ": "probe", "> ": "command", "= ": "defaults"}.get(self.group[:2], "module")

    def __str__(self) -> str:
        return ": ".join(filter(None, self[:2]))


def read(text: str) -> dict[str, set[Fact]]:
    """The facts that each release has added."""
    releases: dict[str, set[Fact]] = {}
    for line in text.splitlines():
        if line.startswith("["):
            facts = releases.setdefault(line.strip("[]"), set())
        elif line and line[0] not in " #":
            group = line
            facts.add(Fact(group))
        elif line.startswith(" "):
            names, _, detail = line.partition(": ")
            facts.update(Fact(group, name, detail) for name in names.split())
    return releases


def section(release: str, facts: Iterable[Fact]) -> str:
    """The text that `read` turns into these facts. Names with the same detail share a line."""
    lines = [f"\n[{release}]"]
    ordered = sorted(facts, key=lambda fact: (fact.group, bool(fact.detail), fact.name))
    for group, members in groupby(ordered, lambda fact: fact.group):
        lines.append(group)
        for detail, same in groupby(members, lambda fact: fact.detail):
            names = [fact.name for fact in same]
            if detail:
                lines.append(f" {' '.join(names)}: {detail}")
            else:
                wrapped = textwrap.wrap(
                    " ".join(names), 160, break_long_words=False, break_on_hyphens=False
                )
                lines += (f" {line}" for line in wrapped)
    return "\n".join(lines) + "\n"


def problems(former: str, present: str | None, *, is_member: bool = False) -> Iterator[str]:
    """Why a use that fitted the `former` detail fails with the `present` one; None is removed."""
    if present is None:
        yield "is gone"
        return
    if not former:
        # A method of a class is no attribute. At the top of a module, a value may be a callable.
        if is_member and present.startswith(("def", "async")):
            yield "was a plain value, and is a method"
        return
    if former == present:
        return
    (kind, *before), (kind_now, *now) = former.split(), present.split() or ["a plain value"]
    if kind != kind_now and (kind, kind_now) != ("def", "class"):
        yield f"was `{kind}`, and is `{kind_now}`"
    elif kind in ("def", "async", "class"):
        yield from _calls(_Signature.of(before), _Signature.of(now))
    elif kind == "values":
        yield from _values(before, now)
    elif kind == "defaults":
        yield from _defaults(before, now)
    elif kind == "serves":
        yield from (f"no longer serves {verb}" for verb in before if verb not in now)
    elif kind in ("requires", "abstract"):
        yield from (f"newly requires {word}" for word in now if word not in before)
    else:
        yield f"was `{former}`, and is `{present}`"


class _Signature(NamedTuple):
    """Written as in Python, without commas, types and the values of defaults: `a / b= * c **`."""

    positional: list[str]
    keywords: set[str]
    required: set[str]
    more_positional: bool
    more_keywords: bool

    @classmethod
    def of(cls, words: list[str]) -> _Signature:
        star = next((at for at, word in enumerate(words) if word.startswith("*")), len(words))
        slash = words.index("/") if "/" in words else 0

        def names(part: list[str]) -> list[str]:
            return [word.rstrip("=") for word in part if word[0] not in "*/"]

        required = set(names([word for word in words if not word.endswith("=")]))
        return cls(
            names(words[:star]), set(names(words[slash:])), required, "*..." in words, "**" in words
        )


def _calls(before: _Signature, now: _Signature) -> Iterator[str]:
    for name in sorted(before.keywords - now.keywords):
        if not now.more_keywords or name in now.positional:
            yield f"no longer takes the argument `{name}`"
    for at, name in enumerate(before.positional):
        if at >= len(now.positional):
            if not now.more_positional and (
                name in now.keywords or name not in before.keywords or now.more_keywords
            ):
                yield f"no longer takes `{name}` at position {at + 1}"
        elif name in before.keywords and now.positional[at] != name:
            yield f"takes `{now.positional[at]}` at position {at + 1}, instead of `{name}`"
    # An argument that can only be given by position may have another name now.
    renamed = dict(zip(now.positional, before.positional, strict=False))
    for name in sorted(now.required - before.required):
        former = renamed.get(name, "")
        if former in before.keywords or former not in before.required:
            yield f"newly requires the argument `{name}`"
    if before.more_positional and (
        not now.more_positional or len(now.positional) > len(before.positional)
    ):
        yield "no longer takes the same further arguments"
    if before.more_keywords and not now.more_keywords:
        yield "no longer takes further keywords"


def _values(before: list[str], now: list[str]) -> Iterator[str]:
    """Compare how many values an argument of a command takes, as in `1..1`, and its choices."""
    (low, high), (low_now, high_now) = (map(float, each[0].split("..")) for each in (before, now))
    if low_now > low or high_now < high:
        yield f"took {before[0]} values, and takes {now[0]}"
    if now[1:] and not before[1:]:
        yield f"now takes only {', '.join(now[1:])}"
    elif now[1:]:
        yield from (f"no longer takes `{choice}`" for choice in before[1:] if choice not in now)


def _defaults(before: list[str], now: list[str]) -> Iterator[str]:
    present = dict(word.split("=", 1) for word in now)
    for name, value in (word.split("=", 1) for word in before):
        if present.get(name) != value:
            yield f"had `{name}={value}`, and has {present.get(name, 'another default')}"
