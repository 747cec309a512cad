"""What the documentation refers to exists: files, links, tests, commands and scenarios."""

from __future__ import annotations

import argparse
import io
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout, suppress
from functools import lru_cache
from itertools import takewhile
from pathlib import Path

import pytest
import yaml

from k8slite.cli.command import parser as k8slite_parser
from k8slite.codegen.pages import generated
from k8slite.experiments import Invalid
from k8slite.lab.scenario.files import scenario_in
from raftkv.cli.command import build_parser as raftkv_parser

ROOT = Path(__file__).parents[1]
CODE = re.compile(r"`([^`\n]+)`")
FILE = re.compile(r"[\w./*-]+\.(?:py|yaml|txt|gz|md)")
TEST = re.compile(r"\btest_\w+(?!\*|\.\w|\w)")
LINK = re.compile(r"\]\(([^)\s]+)\)")
FENCED = re.compile(r"^```(\w*)\n(.*?)^```", re.MULTILINE | re.DOTALL)
SPAN = re.compile(r"`([^`]+)`")
COMMAND = re.compile(r"(?:^\s*(?:\$ )?|\$\((?!which)|\| |&& )((?:k8slite|raftkv) (?:[a-z]|--).*)")
PLACEHOLDER = re.compile(r"[A-Z]{2,}|\.\.\.")
WRITTEN = ("failure.yaml", "crash.yaml", "history.txt")
"""The files that a search, a lesson and Jepsen write."""
EXAMPLES = ROOT / "examples"


def pages() -> list[Path]:
    """All Markdown files of the project."""
    folders = ("bench", "docs", "examples", "k8slite", "netsim", "raftkv", "tests")
    return sorted([*ROOT.glob("*.md"), *(p for f in folders for p in (ROOT / f).rglob("*.md"))])


def name_of(page: Path) -> str:
    return str(page.relative_to(ROOT))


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
    if name in WRITTEN:
        return True
    wanted = re.compile("/" + re.escape(name).replace(r"\*", "[^/\n]*") + "$", re.MULTILINE)
    return wanted.search("\n".join(files())) is not None


@lru_cache
def names_of_tests() -> set[str]:
    sources = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    return set(re.findall(r"def (test_\w+)", sources)) | {Path(name).stem for name in files()}


def anchor_of(heading: str) -> str:
    """A heading as GitHub links to it."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def anchors(page: Path) -> set[str]:
    return set(map(anchor_of, re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)))


@pytest.mark.parametrize("page", pages(), ids=name_of)
def test_what_a_page_names_exists(page: Path) -> None:
    text = re.sub(r"```python.*?```", "", page.read_text(), flags=re.DOTALL)
    missing = [
        name for name in CODE.findall(text) if FILE.fullmatch(name) and not exists(name.lstrip("/"))
    ]
    missing += [name for name in TEST.findall(text) if name not in names_of_tests()]
    for link in LINK.findall(text):
        if link.startswith(("http:", "https:")):
            continue
        target, _, anchor = link.partition("#")
        other = (page.parent / target).resolve() if target else page
        if not other.exists() or (anchor and anchor not in anchors(other)):
            missing.append(link)
    assert missing == []


def words_of(line: str) -> list[str]:
    """The words of the first command in a line of the shell."""
    lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    return list(takewhile(lambda word: word not in ("|", ">", "&", "&&", ";", ")"), lexer))


def commands_in(text: str) -> Iterator[tuple[list[str], bool]]:
    """The words of each command, and whether it is within a sentence instead of a block."""
    text = text.replace("\\\n", " ")
    prose = FENCED.sub("", text)
    lines = [line for line in prose.splitlines() if line.startswith("    ")]
    for language, block in FENCED.findall(text):
        has_output = language in ("console", "text")
        lines += [line for line in block.splitlines() if not has_output or line.startswith("$ ")]
    spans = [" ".join(span.split()) for span in SPAN.findall(prose)]
    for inline, texts in ((False, lines), (True, spans)):
        for each in texts:
            # In CI, the program is called by its path.
            if found := COMMAND.search(each.replace('sudo "$(which k8slite)"', "&& k8slite")):
                yield words_of(found[1]), inline


@lru_cache
def parser_of(program: str) -> argparse.ArgumentParser:
    return k8slite_parser() if program == "k8slite" else raftkv_parser()


def parse(words: list[str]) -> argparse.Namespace:
    parsed = parser_of(words[0]).parse_args(words[1:])
    if hasattr(parsed, "full_parser"):  # These commands parse their flags only when they run.
        rest = parsed.words
        if words[1] == "bench" and (not rest or rest[0].startswith("-")):
            rest = ["quorum", *rest]
        parsed.full_parser().parse_args(rest)
    return parsed


def mistake_in(words: list[str], inline: bool) -> str | None:
    """What the real parser says against a command.

    A sentence may name a command or a flag without its arguments, or with a placeholder.
    """
    if inline:
        words = list(takewhile(lambda word: not PLACEHOLDER.fullmatch(word), words))
    said = io.StringIO()
    with redirect_stderr(said), redirect_stdout(io.StringIO()), suppress(SystemExit):
        parsed = parse(words)
        if not inline and not hasattr(parsed, "run"):
            return "it names no command"
        if not re.fullmatch(r"[\w-]*", getattr(parsed, "name", None) or ""):
            return "--name takes the name of a cluster or member"
    if inline and re.search("are required|expected one argument", said.getvalue()):
        return unknown_flag_in(words)
    return said.getvalue() or None


def unknown_flag_in(words: list[str]) -> str | None:
    """Compare flags with the help, since a parser that misses an argument does not get to them."""
    said = io.StringIO()
    command = list(takewhile(lambda word: not word.startswith("-"), words[1:]))
    with redirect_stdout(said), suppress(SystemExit):
        parse([words[0], *command, "--help-all" if command == ["up"] else "--help"])
    known = re.findall(r"--[\w-]+", said.getvalue())
    return next((word for word in words if word.startswith("--") and word not in known), None)


@pytest.mark.parametrize("page", pages(), ids=name_of)
def test_commands_are_accepted_by_their_parsers(page: Path) -> None:
    found = commands_in(page.read_text())
    mistakes = {shlex.join(words): mistake_in(words, inline) for words, inline in found}
    assert {command: mistake for command, mistake in mistakes.items() if mistake} == {}


@pytest.mark.parametrize(
    "text",
    [
        "Run `k8slite chaos\nkil`.",
        "Run `k8slite chaos kill --fro`.",
        "| `raftkv plan --size-s 3` |",
        "    k8slite chaos kill",
        "    k8slite up \\\n      --nodes many  # a comment",
        "    k8slite chaos fail-dns pod:default/a --name '*.example.com'",
        "    docker save a | k8slite image lode -",
        "```console\n$ k8slite stauts\n```",
        "```sh\nexport A=$(k8slite envtest --no-such-flag b)\n```",
    ],
)
def test_a_wrong_command_is_found(text: str) -> None:
    ((words, inline),) = commands_in(text)
    assert mistake_in(words, inline)


def scenarios_in(page: Path) -> Iterator[dict]:
    """The scenarios in the YAML blocks of a page. Those that show only a part are completed."""
    for language, block in FENCED.findall(page.read_text()):
        for data in yaml.safe_load_all(block) if language == "yaml" else ():
            if not isinstance(data, dict):
                continue  # lines to add to an earlier block
            if data.get("kind") == "Scenario":
                yield data
            elif "kind" not in data and {"spec", "steps", "expect", "load"} & data.keys():
                spec = {"steps": [{"partition": {"target": "node-1"}}], **data.get("spec", data)}
                if "expect" in spec:
                    spec.setdefault("load", [{"api": {}}, {"http": {"service": "default/web"}}])
                yield {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec}


def test_scenarios_are_accepted_by_their_reader(tmp_path: Path) -> None:
    for name in ("web.yaml", "web-v2.yaml", "redis.yaml", "store.yaml", "start.yaml"):
        shutil.copy(EXAMPLES / "web.yaml", tmp_path / name)
    shutil.copy(EXAMPLES / "plugin/counter_plugin.py", tmp_path)
    spec = {"action": "delay", "mode": "all", "selector": {}, "delay": {"latency": "1s"}}
    slow = {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": "NetworkChaos", "spec": spec}
    (tmp_path / "slow-web.yaml").write_text(yaml.safe_dump(slow | {"metadata": {"name": "slow"}}))
    read = set()
    for page in pages():
        for data in scenarios_in(page):
            try:
                scenario_in(tmp_path, data)
            except Invalid as error:
                pytest.fail(f"{name_of(page)}: {error}")
            read.add(page.name)
    assert read >= {"first-scenario.md", "format.md", "checks.md", "plugins.md"}


def test_generated_parts_are_up_to_date():
    outdated = [str(page) for page, text in generated(ROOT).items() if page.read_text() != text]
    assert outdated == [], "run `make docs`"


def test_every_argument_is_explained():
    reference = generated(ROOT)[ROOT / "docs/reference/cli.md"]
    assert re.findall(r"^\| (.*) \|  \|$", reference, re.MULTILINE) == []
