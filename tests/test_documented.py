"""The names, commands, flags, exit codes and JSON fields that released manuals show keep working.

To break one on purpose, delete it from `release/documented.yaml`, and give the upgrade step in the
changelog.
"""

import json
import os
import shlex
import subprocess
import sys
from inspect import getsource, isclass
from pathlib import Path
from pkgutil import resolve_name

import pytest
import yaml

from k8slite.cli.command import parser
from raftkv.cli.command import build_parser
from tests.parsers import parsers_below
from tests.raftkv.cli.support import Member, running

DOCUMENTED = yaml.safe_load((Path(__file__).parent / "release/documented.yaml").read_text())
# With seed 0, this pause makes a client log a line, which the fields of `violation.logs` need.
SCENARIO = """
apiVersion: k8slite.io/v1
kind: Scenario
metadata: {name: pause}
spec:
  parameters: {limit: {default: 30s}}
  cluster: {controlPlanes: 1, nodes: 0, fast: true}
  steps: [{pause: {target: raft-leader, for: 2800ms}}]
  expect: [{writeGap: {max: "$(params.limit)"}}]
"""
HISTORY = """\
{"process": 0, "type": "invoke", "f": "add", "value": 1}
{"process": 0, "type": "ok", "f": "add", "value": 1}
{"process": 0, "type": "invoke", "f": "read", "value": null}
{"process": 0, "type": "ok", "f": "read", "value": []}
"""


def has_member(owner, name):
    """Whether a module or class has the name, or the class gives it to its instances."""
    if hasattr(owner, name):
        return True
    classes = owner.__mro__ if isclass(owner) else ()
    ours = (each for each in classes if each.__module__.startswith(("k8slite", "raftkv", "netsim")))
    return any(
        name in vars(each).get("__annotations__", ()) or f"self.{name}" in getsource(each)
        for each in ours
    )


@pytest.mark.slow
def test_documented_python_names_exist():
    missing = [
        f"{owner}.{name}"
        for owner, names in DOCUMENTED["python"].items()
        for name in names.split()
        if not has_member(resolve_name(owner), name)
    ]
    assert missing == []


@pytest.mark.slow
def test_documented_commands_have_their_flags():
    offered = {each.prog: each for top in (parser(), build_parser()) for each in parsers_below(top)}
    missing = [
        f"{command} {flag}"
        for command, flags in DOCUMENTED["commands"].items()
        for flag in ["--help", *flags.split()]
        if command not in offered or flag not in offered[command]._option_string_actions
    ]
    assert missing == []


def fields_of(value, path=""):
    """Yield the paths of all fields, as jq writes them: `.checks[].name`."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield f"{path}.{key}"
            yield from fields_of(inner, f"{path}.{key}")
    elif isinstance(value, list):
        for inner in value:
            yield from fields_of(inner, f"{path}[]")


@pytest.mark.long
@pytest.mark.machine
def test_documented_commands_have_their_exit_codes_and_json_fields(tmp_path):
    (tmp_path / "pause.yaml").write_text(SCENARIO)
    (tmp_path / "lost.jsonl").write_text(HISTORY)
    member = Member(tmp_path / "member")
    environment = os.environ | {
        "K8SLITE_HOME": f"{tmp_path}/home",
        "K8SLITE_CACHE": f"{tmp_path}/cache",
        "RAFTKV_ENDPOINTS": member.client,
    }

    def run(line):
        program, *words = shlex.split(line)
        command = [Path(sys.executable).with_name(program), *words]
        return subprocess.run(
            command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True, timeout=300
        )

    with running(member):
        try:
            for expected in DOCUMENTED["outputs"]:
                ran = run(expected["run"])
                assert ran.returncode == expected["exit"], expected["run"]
                if "fields" in expected:
                    printed = json.loads(ran.stdout.replace(member.client, "MEMBER"))
                    missing = set(expected["fields"].split()) - set(fields_of(printed))
                    assert not missing, expected["run"]
        finally:
            run("k8slite down")
