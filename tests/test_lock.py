"""requirements.lock satisfies pyproject.toml."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[1]


def pins_of(file):
    pins = re.findall(r"^([\w.-]+)==([^\s;\\]+)", (ROOT / file).read_text(), re.M)
    return {canonicalize_name(name): version for name, version in pins}


def test_the_lock_holds_what_the_project_asks_for() -> None:
    locked = pins_of("requirements.lock")
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    lines = project["dependencies"] + extras["dev"]
    for line in lines:
        wanted = Requirement(line)
        if wanted.name == project["name"]:  # this project's own extras
            lines += [each for extra in wanted.extras for each in extras[extra]]
            continue
        version = locked.get(canonicalize_name(wanted.name))
        assert version is not None, f"{wanted.name} is not locked: make lock"
        assert wanted.specifier.contains(version), f"{line}, but {version} is locked: make lock"


def test_the_demo_gets_the_same_versions_and_no_tool_of_the_tests():
    demo = pins_of(".ci/demo.lock")
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    needed = project["project"]["dependencies"] + project["build-system"]["requires"]
    assert {canonicalize_name(Requirement(line).name) for line in needed} <= demo.keys()
    assert demo.items() <= pins_of("requirements.lock").items()
    assert not demo.keys() & {"pytest", "mypy", "kubernetes"}
