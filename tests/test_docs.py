"""What the documentation refers to exists: files, links, headings, tests, commands and flags."""

from __future__ import annotations

import re
import shlex
import subprocess
from functools import lru_cache
from pathlib import Path

import pytest

from k8slite.cli.command import parser as k8slite_parser
from k8slite.codegen.pages import generated
from raftkv.cli.command import build_parser as raftkv_parser

ROOT = Path(__file__).parents[1]
PAGES = (
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "bench/README.md",
    "docs/*.md",
)
CODE = re.compile(r"`([^`\n]+)`")
FILE = re.compile(r"[\w./*-]+\.(?:py|yaml|txt|gz|md)")
TEST = re.compile(r"\btest_\w+(?!\*|\.\w|\w)")
LINK = re.compile(r"\]\(([^)\s]+)\)")
COMMAND = re.compile(r"^    ((?:k8slite|raftkv) (?:.*\\\n)*.*)", re.MULTILINE)


def pages() -> list[Path]:
    return sorted(path for pattern in PAGES for path in ROOT.glob(pattern))


@lru_cache
def files() -> tuple[str, ...]:
    """Every file that belongs to the project, as /path."""
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
    ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if ran.returncode:
        pytest.skip("not a git checkout")
    return tuple(f"/{name}" for name in ran.stdout.splitlines())


def exists(name: str) -> bool:
    """Whether a file's path ends with these parts; a star matches anything."""
    wanted = re.compile(".*/" + re.escape(name).replace(r"\*", "[^/]*"))
    return any(wanted.fullmatch(path) for path in files())


def anchors(page: Path) -> set[str]:
    """The headings of a page as GitHub links to them."""
    headings = re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", pages(), ids=lambda page: str(page.relative_to(ROOT)))
def test_what_a_page_names_exists(page: Path) -> None:
    text = re.sub(r"```python.*?```", "", page.read_text(), flags=re.DOTALL)
    missing = [
        name for name in CODE.findall(text) if FILE.fullmatch(name) and not exists(name.lstrip("/"))
    ]
    sources = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    tests = set(re.findall(r"def (test_\w+)", sources)) | {Path(name).stem for name in files()}
    missing += [name for name in TEST.findall(text) if name not in tests]
    for link in LINK.findall(text):
        if link.startswith(("http:", "https:")):
            continue
        target, _, anchor = link.partition("#")
        other = (page.parent / target).resolve() if target else page
        if not other.exists() or (anchor and anchor not in anchors(other)):
            missing.append(link)
    assert missing == []


def commands() -> dict[str, None]:
    """Every command in an indented example, once."""
    found = [text for page in pages() for text in COMMAND.findall(page.read_text())]
    found = [text.replace("\\\n", " ").partition(" > ")[0] for text in found]
    return dict.fromkeys(shlex.join(shlex.split(text, comments=True)) for text in found)


@pytest.mark.parametrize("command", commands())
def test_commands_have_such_flags(command: str) -> None:
    program, *words = shlex.split(command)
    parser = k8slite_parser(words[0]) if program == "k8slite" else raftkv_parser()
    assert hasattr(parser.parse_args(words), "run")


def test_generated_parts_are_up_to_date():
    outdated = [str(page) for page, text in generated(ROOT).items() if page.read_text() != text]
    assert outdated == [], "run `make docs`"


def test_every_argument_is_explained():
    assert (
        re.findall(r"^\| (.*) \|  \|$", generated(ROOT)[ROOT / "docs/cli.md"], re.MULTILINE) == []
    )
