"""Stored data names record types, fields, steps and modules, so renaming one would lose data.

Readers ignore the names that they do not know. `release/stored-names.yaml` therefore pins those
that releases have written. Before a release, add new ones with `python -m tests.test_stored_names`.
"""

import json
import re
import tarfile
import tomllib
from importlib.util import find_spec
from pathlib import Path
from typing import get_args

import attrs
import pytest
import yaml

from k8slite.cluster.settings.place import Place
from k8slite.cluster.settings.spec import ClusterSpec
from k8slite.lab.checkers import judge
from k8slite.lab.faults.pod_faults import PodEffect, PodFault
from k8slite.lab.journal import codec, read_journal
from k8slite.lab.scenario.format import json_schema

ROOT = Path(__file__).parents[1]
PINNED = ROOT / "tests/release/stored-names.yaml"
SHIM_WRITERS = ("k8slite/cli/kind_launcher.py", "k8slite/testing/envtest/launchers.py")


def with_subclasses(classes):
    for each in classes:
        yield each
        yield from with_subclasses(c for c in each.__subclasses__() if "tests" not in c.__module__)


def keys_in(schema, path):
    """Yield the path of each object in a JSON schema, with its keys."""
    if isinstance(schema, list):
        for each in schema:
            yield from keys_in(each, path)
    elif isinstance(schema, dict):
        properties = schema.get("properties", {})
        if properties:
            yield path, properties
        for key, inner in properties.items():
            yield from keys_in(inner, f"{path}.{key}")
        for key in ("anyOf", "oneOf", "allOf", "items", "additionalProperties"):
            yield from keys_in(schema.get(key), path)


def stored_names():
    """Return the names that this code stores, by the place where they stand."""
    found = {f"journal {name}": set(kind._fields) for name, kind in codec.TYPES.items()}
    found["cluster.json spec"] = set(ClusterSpec().to_json())
    found["cluster.json place"] = set(attrs.fields_dict(Place))
    for kind in filter(attrs.has, with_subclasses([PodFault, *get_args(PodEffect)])):
        found[f"ledger {kind.__name__}"] = set(attrs.fields_dict(kind))
    schema = json_schema()
    for name, part in {"scenario": schema, **schema["definitions"]}.items():
        for path, keys in keys_in(part, name):
            found.setdefault(path, set()).update(keys)
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    entries = [*project["scripts"].values(), *project["entry-points"]["pytest11"].values()]
    modules = {entry.partition(":")[0] for entry in entries}
    for file in SHIM_WRITERS:
        modules.update(re.findall(r'module_command\("(.*?)"\)', (ROOT / file).read_text()))
    found["modules that installed scripts run"] = set(filter(find_spec, modules))
    return found


def pinned_names():
    return {
        place: set(names.split()) for place, names in yaml.safe_load(PINNED.read_text()).items()
    }


def test_every_name_that_a_release_has_stored_is_still_known():
    known = stored_names()
    lost = {
        place: names - known.get(place, set())
        for place, names in pinned_names().items()
        if place not in known or names - known[place]
    }
    assert lost == {}


def written_by_1_9(name):
    with tarfile.open(ROOT / "tests/release/journals-of-07c1837e.tar.xz") as archive:
        return archive.extractfile(f"1.9/{name}").read()


@pytest.mark.parametrize("run", ["leader-kill", "pod-kill"])
def test_a_journal_of_1_9_keeps_its_results(run, tmp_path):
    (tmp_path / "journal.jsonl").write_bytes(written_by_1_9(f"{run}/journal.jsonl"))
    checks = judge(read_journal(tmp_path / "journal.jsonl")).checks
    expected = json.loads(written_by_1_9(f"{run}/verdict.json"))["checks"]
    assert [{"name": check.name, "result": check.result} for check in checks] == expected


def test_a_record_of_each_type_is_read_with_all_its_values():
    lines = written_by_1_9("every-record.jsonl").splitlines()
    assert len(lines) == 108
    for line in lines:
        assert json.loads(codec.encode(codec.decode(line))) == json.loads(line)


if __name__ == "__main__":
    places = pinned_names()
    for place, names in stored_names().items():
        places.setdefault(place, set()).update(names)
    text = {place: " ".join(sorted(names)) for place, names in places.items()}
    PINNED.write_text(yaml.safe_dump(text, width=160))
