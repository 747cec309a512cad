"""Scenario files are read as people save them, and a mistake is named with its line."""

import codecs

import jsonschema
import pytest
import yaml

from k8slite.grammar.documents import BadFile
from k8slite.lab.faults.kinds.processes import Kill
from k8slite.lab.faults.mesh import ChaosMesh
from k8slite.lab.scenario import steps as s
from k8slite.lab.scenario.files import read_scenario, read_scenarios, shipped
from k8slite.lab.scenario.format import API_VERSION, json_schema, yaml_of

HEAD = "apiVersion: k8slite.io/v1\nkind: Scenario\nmetadata: {name: mine}\nspec:\n"
MESH = """\
apiVersion: chaos-mesh.org/v1alpha1
kind: PodChaos
metadata: {name: one}
spec: {action: pod-failure, mode: one, duration: 3s, selector: {labelSelectors: {app: web}}}
"""
EVERYTHING = f"""{HEAD}\
  description: Grüße
  cluster: {{controlPlanes: 5, nodes: 3, zones: 3, fast: false}}
  setup: [map.yaml, shipped:web, {{run: [echo, hi]}}]   # a comment
  load:
  - api:
  - store: {{rate: 0.5, reads: 10%, keys: 3}}
  - http: default/web:http
  - command: {{run: "true", name: mine, timeout: 1m30s}}
  steps:
  - wait: 250ms
  - wait: healthy
  - wait: {{until: {{object: deployment/web}}, timeout: 5s}}
  - kill: &kill {{target: raft-leader, for: 5s}}
  - pause: {{<<: *kill, for: inf, name: frozen}}
  - heal: frozen
  - heal
  - parallel:
    - restart: node-1
    - [{{wait: 1s}}, {{apply: map.yaml}}, {{delete: map.yaml}}]
  - repeat: {{times: 2, steps: [{{run: {{command: "a\\nb", background: true}}}}]}}
  - random: {{for: 1m, from: [{{loss: {{target: "pods:default/app=web"}}}}, {{wait: 1s}}]}}
  - apply: mesh.yaml
  - chaosMesh: mesh.yaml
  expect:
  - writeGap: {{max: 2s}}
  - latency: {{load: mine, p99: 1s, window: {{fault: frozen}}}}
"""
SCHEMA = jsonschema.Draft7Validator(json_schema())


@pytest.fixture
def file(tmp_path):
    (tmp_path / "map.yaml").write_text("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n")
    (tmp_path / "mesh.yaml").write_text(MESH)
    return tmp_path / "mine.yaml"


def read(file, text):
    file.write_bytes(text if isinstance(text, bytes) else text.encode())
    return read_scenario(file)


def test_every_part_is_read(file):
    scenario = read(file, EVERYTHING)
    assert [load.name for load in scenario.loads] == ["api", "store", "http", "mine"]
    assert scenario.loads[3].timeout == 90
    assert scenario.setup[0].objects[0]["kind"] == "ConfigMap"
    assert scenario.steps[0] == s.Wait(0.25)
    kill, pause = scenario.steps[3:5]
    assert isinstance(kill.fault, Kill)
    assert (pause.fault.target, pause.fault.seconds) == (kill.fault.target, float("inf"))
    assert isinstance(scenario.steps[-1].fault, ChaosMesh)
    assert scenario.steps[-1] == scenario.steps[-2]


SPEC = f"apiVersion: {API_VERSION}\nkind: Scenario\nspec:\n"


def test_an_empty_optional_field_is_the_same_as_a_missing_one(file):
    steps = "  steps:\n  - kill: {target: raft-leader%s}\n"
    empty = SPEC + steps % ", name: " + "  description:\n  seed:\n  recoveryTimeout:\n  cluster:\n"
    assert read(file, empty) == read(file, SPEC + steps % "")
    SCHEMA.validate(yaml.safe_load(empty))


@pytest.mark.parametrize("check", ["http: {url: 'http://a', contains: }", "writeGap: {max: }"])
def test_an_empty_criterion_is_refused_since_the_check_would_be_weaker(file, check):
    with pytest.raises(BadFile, match="not nothing"):
        read(file, f"{SPEC}  steps: [wait: 1s]\n  expect:\n  - {check}\n")


@pytest.mark.parametrize("name", [*shipped(), None])
def test_what_is_written_is_read_anywhere_and_fits_the_schema(name, file, tmp_path_factory):
    text = shipped()[name].read_text() if name else EVERYTHING
    scenario = read(file, text)
    written = yaml_of(scenario)
    assert read(tmp_path_factory.mktemp("elsewhere") / "copy.yaml", written) == scenario
    for document in (text, written):
        SCHEMA.validate(yaml.safe_load(document))


@pytest.mark.parametrize(
    "saved",
    [
        EVERYTHING.replace("\n", "\r\n").encode(),
        codecs.BOM_UTF8 + EVERYTHING.encode(),
        EVERYTHING.replace("\n", "\r\n").encode("utf-16"),
        f"# first\n---\nx-anchors: [1]\n{EVERYTHING}---\n".encode(),
    ],
    ids=["crlf", "mark", "utf-16", "markers"],
)
def test_other_ways_to_save_it_mean_the_same(saved, file):
    assert read(file, saved) == read(file, EVERYTHING)


STEP = "  steps:\n  - wait: 1s\n"


@pytest.mark.parametrize(
    ("spec", "line", "words", "schema_refuses"),
    [
        (f"{STEP}  - kil: {{target: raft-leader}}", 7, "did you mean 'kill'", True),
        (f"{STEP}  - kill:\n      target: raft-leader\n      fro: 1s", 9, "mean 'for'", True),
        (f"{STEP}  - kill: {{target: raft-leder}}", 7, "'raft-leader'", False),
        (f"{STEP}  - wait: 5", 7, "no unit: write 5s", True),
        (f"{STEP}  - kill: {{target: node-1, for: 5}}", 7, "no unit", True),
        (f"{STEP}  - kill: node-1\n    for: 5s", 8, "indent it below 'kill'", True),
        (f"{STEP}  - kill: node-1\n    wait: 5s", 8, "start it with '- '", True),
        (f"{STEP}  - parallel:\n    - - wait: 1s\n      - wiat: 1s", 9, "mean 'wait'", True),
        (f"{STEP}  - repeat: {{for: 1m, steps: [{{kill: node-1}}]}}", 7, "never end", False),
        (f"{STEP}  - repeat: {{times: 99999, steps: [heal, heal]}}", 5, "over 100000", False),
        (f"{STEP}  - kill: node-1\n  - heal: node-2", 8, "did you mean 'node-1'", False),
        (f"{STEP}  - apply: mop.yaml", 7, "did you mean 'map.yaml'", False),
        (f"{STEP}  steps: []", 7, "'steps' is given twice", False),
        (f"{STEP}\t- wait: 1s", 7, "not with tabs", False),
        (f"{STEP}  load:\xa0[]\n  seed: 1", 8, "line 7 has a no-break space", False),
        (f"{STEP}  - wait: *nowhere", 7, "alias", False),
        (f"{STEP}  expect:\n  - latency: {{load: apy, p99: 1s}}", 8, "mean 'api'", False),
        (f"{STEP}  expects: []", 7, "did you mean 'expect'", True),
        (f"{STEP}  cluster: {{controlplanes: 3}}", 7, "mean 'controlPlanes'", True),
        (f"{STEP}  load: [{{api: {{rate: -1}}}}]", 7, "must be a number from", True),
        (f"{STEP}  load:\n  - api:\n  - api:", 9, "give each a 'name'", False),
        (f"{STEP}  setup: [shipped:wep]", 7, "did you mean 'shipped:web'", False),
        (f"{STEP}load: []", 7, "belongs below 'spec'", True),
        ("  apps: [{name: db}]", 5, "'pods' is missing", True),
    ],
)
def test_a_mistake_is_named_with_its_line(spec, line, words, schema_refuses, file):
    with pytest.raises(BadFile) as caught:
        read(file, f"{HEAD}{spec}\n".replace("\n", "\r\n"))
    assert str(caught.value).startswith(f"{file}:{line}: ")
    assert words in str(caught.value)
    if schema_refuses:
        assert not SCHEMA.is_valid(yaml.safe_load(HEAD + spec))


@pytest.mark.parametrize(
    ("manifest", "line", "words"),
    [
        ("apiVersion: apps/v1\nkind: Deploymnt\nmetadata: {name: a}", 2, "mean 'Deployment'"),
        ("apiVersion: v1\nkind: Deployment\nmetadata: {name: a}", 1, "is in 'apps/v1'"),
        (
            "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - imag: a",
            6,
            "did you mean 'image'",
        ),
        (f"{MESH}spek: 1", 5, "spek"),
    ],
)
def test_a_mistake_in_a_manifest_is_named_in_its_own_file(manifest, line, words, file):
    other = file.with_name("other.yaml")
    other.write_text(manifest)
    with pytest.raises(BadFile, match=rf"^{other}:{line}: .*{words}"):
        read(file, f"{HEAD}  steps: [{{apply: other.yaml}}]\n")


@pytest.mark.parametrize(
    "content",
    [b"", b"# nothing", b"[]", b"text", b"\0\1\2\3\xff", b"a: &a [*a]", b"[" * 9999, b"? [1]\n: 2"],
)
def test_what_is_no_scenario_is_refused(content, file):
    with pytest.raises(BadFile, match=f"^{file}"):
        read(file, content)


def test_a_file_can_hold_several(file):
    file.write_text(f"{HEAD}{STEP}---\n{HEAD.replace('mine', 'other')}{STEP}")
    assert [scenario.name for scenario, _ in read_scenarios(file)] == ["mine", "other"]


def test_a_file_goes_before_a_shipped_scenario_but_a_directory_does_not(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "leader-kill").mkdir()
    (tmp_path / "demo").write_text(HEAD + STEP)
    assert [read_scenario(name).name for name in ("leader-kill", "demo")] == ["leader-kill", "mine"]
    with pytest.raises(BadFile, match="did you mean 'zone-loss'"):
        read_scenario("zone-los")


@pytest.mark.parametrize(
    ("load", "kinds"),
    [("", ["api"]), ("  load: []\n", []), ("  load: [{http: web}]\n", ["http", "api"])],
)
def test_writes_are_added_unless_the_load_is_empty_on_purpose(load, kinds, file):
    assert [each.kind for each in read(file, HEAD + load + STEP).loads] == kinds
