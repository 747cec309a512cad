"""docs/reference/api.md pins the public API: it lists the exported names, and its examples run."""

import ast
import os
import re
import subprocess
import sys
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path

import pytest

from raftkv.client import connect
from tests.raftkv.cli.support import Member, running

ROOT = Path(__file__).parents[1]
PAGE = (ROOT / "docs/reference/api.md").read_text()
SECTIONS = dict(re.findall(r"^## (\S+)\n(.*?)(?=^## |\Z)", PAGE, re.M | re.S))


def example_of(module):
    return re.search(r"```python\n(.*?)```", SECTIONS[module], re.S)[1]


@pytest.mark.parametrize("module", SECTIONS)
def test_the_listed_names_are_the_exported_ones(module):
    listed = re.findall(r"`(\w+)`", SECTIONS[module].partition("Exports: ")[2])
    found = import_module(module)
    assert sorted(found.__all__) == listed
    assert [name for name in listed if not hasattr(found, name)] == []


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("module", SECTIONS)
def test_an_example_prints_what_its_comments_say(module, tmp_path):
    source, environment = example_of(module), dict(os.environ)
    with ExitStack() as stack:
        if "127.0.0.1:2379" in source:
            member = Member(tmp_path / "member")
            stack.enter_context(running(member))
            source = source.replace("127.0.0.1:2379", member.client)
        if "$KUBECONFIG" in source:
            from k8slite.testing import open_light

            environment["KUBECONFIG"] = str(stack.enter_context(open_light()).kubeconfig)
        command = [sys.executable, "-c", source]
        ran = subprocess.run(command, env=environment, cwd=tmp_path, capture_output=True, text=True)
    assert ran.stdout.splitlines() == re.findall(r"print\(.*  # (.*)", source), ran.stderr


def test_examples_import_only_the_public_api():
    sources = {module: example_of(module) for module in SECTIONS}
    sources |= {str(path): path.read_text() for path in (ROOT / "examples").rglob("*.py")}
    internal = []
    for where, source in sources.items():
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.ImportFrom):
                imported = [(node.module, alias.name) for alias in node.names]
            else:
                imported = (
                    [(a.name, "") for a in node.names] if isinstance(node, ast.Import) else []
                )
            for module, name in imported:
                ours = module.partition(".")[0] in ("k8slite", "raftkv", "netsim")
                if ours and not (
                    module in SECTIONS and name in ["", *import_module(module).__all__]
                ):
                    internal.append((where, module, name))
    assert internal == []


@pytest.mark.parametrize(
    ("endpoints", "advice"),
    [
        ((), "give the address of a member"),
        (("localhost",), "HOST:PORT"),
        (("http://localhost:2379",), "is a URL"),
        ((["a:1", "b:1"],), "an argument of its own"),
    ],
)
def test_connect_refuses_what_is_no_address(endpoints, advice):
    with pytest.raises(ValueError, match=advice):
        connect(*endpoints)
