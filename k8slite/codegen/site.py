"""Builds the manual as a site, in build/site/html. Run it at the top of a checkout.

Zensical reads one folder. So this module first copies docs/README.md and all that its links reach
into one, in the layout of the checkout. A broken link or anchor makes the build fail.
"""

from __future__ import annotations

import importlib
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from subprocess import PIPE, STDOUT

INDEX = Path("docs/README.md")
API = Path("docs/reference/api.md")
PICTURES = (".png", ".svg")
# Code comes first, so that what looks like a link inside it is skipped.
LINK = re.compile(r"(?ms)^```.*?^```|`[^`]*`|\]\((?!\w+:)(?P<path>[^)#\s]+)")
TABLE_ROW = re.compile(r"(?m)^\|.*")


def copy_page(root: Path, source: Path, pages: Path) -> Path:
    """Copy a file or folder of the checkout and all that it links to; return the copy's path."""
    name = source.relative_to(root)
    is_shown_as_code = source.suffix not in (".md", *PICTURES)
    copy = pages / (f"{name}.md" if is_shown_as_code else name)
    if copy.exists():
        return copy
    copy.parent.mkdir(parents=True, exist_ok=True)
    if source.suffix in PICTURES:
        return Path(shutil.copyfile(source, copy))
    copy.touch()  # Pages link to each other in circles.

    def follow(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = (source.parent / link["path"]).resolve()
        if not target.exists() or root not in target.parents:
            raise ValueError(f"{name} links to {link['path']}, which is not in the checkout")
        return "](" + os.path.relpath(copy_page(root, target, pages), copy.parent)

    text = as_page(source, name) if is_shown_as_code else source.read_text()
    if source.is_dir() or not is_shown_as_code:
        text = TABLE_ROW.sub(unescape_pipes, LINK.sub(follow, text))
    copy.write_text(text)
    return copy


def unescape_pipes(row: re.Match[str]) -> str:
    """Unescape pipes in a table row's code. GitHub needs the backslash, but Zensical shows it."""
    return re.sub(r"`[^`]*`", lambda code: code[0].replace("\\|", "|"), row[0])


def as_page(source: Path, name: Path) -> str:
    """A page that lists a folder or shows a file. The search leaves it out."""
    if source.is_dir():
        names = sorted(each.name for each in source.iterdir() if each.name != "__pycache__")
        body = "\n".join(f"- [`{each}`]({source.name}/{each})" for each in names if each[0] != ".")
    else:
        body = f"````{source.suffix[1:]}\n{source.read_text(errors='replace')}\n````"
    return f"---\nsearch: {{exclude: true}}\n---\n# `{name}`\n\n{body}\n"


def write_api(root: Path, pages: Path) -> list[dict[str, str]]:
    """Write a page of docstrings for each module of the public API, and return their menu."""
    modules = re.findall(r"(?m)^## ([a-z][\w.]+)$", (root / API).read_text())
    for module in modules:
        names = sorted(importlib.import_module(module).__all__)
        entries = "".join(f"::: {module}.{name}\n\n" for name in names)
        example = f"[Introduction and example](api.md#{module.replace('.', '')})"
        (pages / API.with_name(f"{module}.md")).write_text(f"# {module}\n\n{example}\n\n{entries}")
    return [{module: str(API.with_name(f"{module}.md"))} for module in modules]


def menu_entries(text: str) -> list[object]:
    """A menu entry for each page that starts a list item of this part of the index."""
    items = re.findall(r"(?m)^(?:-|\d+\.) \[(.+?)\]\((\S+?\.md)\)", text)
    return [{title: os.path.normpath(f"docs/{path}")} for title, path in items]


def navigation(index: str, api: list[dict[str, str]]) -> list[object]:
    """The menu: each section of the manual's index, with a submenu for each subsection."""
    menu: list[object] = [{"Home": "README.md"}, {"Contents": str(INDEX)}]
    for section in index.split("\n## ")[1:]:
        opening, *subsections = section.split("\n### ")
        entries = menu_entries(opening)
        entries += [{part.partition("\n")[0]: menu_entries(part)} for part in subsections]
        if f"]({API.relative_to(INDEX.parent)})" in section:
            entries.append({"Python modules": api})
        menu.append({section.partition("\n")[0]: entries})
    return menu


def build(root: Path, out: Path) -> None:
    """Build the site of the checkout at `root` in `out`/html, or raise if a link is broken."""
    shutil.rmtree(out, ignore_errors=True)
    pages = out / "pages"
    copy_page(root, root / INDEX, pages)
    for asset in ("site.css", "iframe-worker.js"):
        shutil.copy(Path(__file__).with_name(asset), pages)
    menu = navigation((root / INDEX).read_text(), write_api(root, pages))
    settings = (root / "docs/site.yml").read_text()
    (out / "mkdocs.yml").write_text(f"{settings}nav: {json.dumps(menu)}\n")
    command = [sys.executable, "-m", "zensical", "build", "--strict"]
    ran = subprocess.run(command, cwd=out, stdout=PIPE, stderr=STDOUT, text=True, check=False)
    if ran.returncode:  # Zensical colors its findings, and adds a stack trace to them.
        raise ValueError(re.sub(r"(?s)\x1b\[.*?m|(?<=found\n)Traceback.*", "", ran.stdout))


if __name__ == "__main__":
    try:
        build(Path.cwd(), Path("build/site"))
    except (OSError, ValueError) as error:
        sys.exit(f"error: {error}")
    print("Open build/site/html/index.html")
