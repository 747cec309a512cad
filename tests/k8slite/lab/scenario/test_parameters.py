"""Parameters: their types, their references, and the mistakes that users make with them."""

import json
import shlex

import jsonschema
import pytest
import yaml

from k8slite.experiments import BadFile, run_scenario
from k8slite.lab.experiments.experiment import plan
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.scenario.format import json_schema, yaml_of

HEAD = "apiVersion: k8slite.io/v1\nkind: Scenario\nspec:\n"
THING = "apiVersion: example.com/v1\nkind: Thing\nmetadata: {name: one}\nspec: "
LINKED = """\
  parameters:
    planes: 3
    sync:
      default: off
      choices:
        on: {pause: 2s, commit: yes, runtime: fake, step: {kill: {target: raft-leader}}}
        off: {pause: 1s, commit: no, runtime: auto, step: {pause: {target: raft-leader}}}
  cluster: {controlPlanes: $(params.planes), runtime: $(params.sync.runtime)}
  steps:
  - wait: $(params.sync.pause)
  - run: echo $(params.sync) $(params.sync.commit) $(date)
  - $(params.sync.step)
"""


@pytest.fixture
def read(tmp_path):
    def read(spec, thing="{}", **settings):
        (tmp_path / "thing.yaml").write_text(THING + thing)
        (tmp_path / "my.yaml").write_text(HEAD + spec)
        return read_scenario(tmp_path / "my.yaml", settings=settings)

    return read


def with_thing(parameters):
    return f"  parameters: {parameters}\n  setup: [thing.yaml]\n  steps: []\n"


@pytest.mark.parametrize(
    ("default", "given", "alone", "text"),
    [
        ("3", None, 3, "3"),
        ("3", "5", 5, "5"),
        ("3", "0.50", 0.5, "0.50"),
        ("1.10", None, 1.1, "1.10"),
        ("'1.10'", "1.20", "1.20", "1.20"),
        ("off", None, "off", "off"),
        ("no", "yes", "yes", "yes"),
        ("true", None, True, "true"),
        ("true", "off", False, "false"),
        ("a", "", "", ""),
        ("a", "null", "null", "null"),
        ("a", "b: 'c\", {d} # \\1\n- e", "b: 'c\", {d} # \\1\n- e", "b: 'c\", {d} # \\1\n- e"),
        ("a", "$(params.x)", "$(params.x)", "$(params.x)"),
        ("{choices: [1, on]}", None, 1, "1"),
        ("{choices: [1, on]}", "on", "on", "on"),
    ],
)
def test_a_value_has_the_type_of_its_default_and_keeps_its_spelling(
    read, default, given, alone, text
):
    thing = '{alone: $(params.x), quoted: "$(params.x)", within: [a=$(params.x)], k$(params.x): 1}'
    scenario = read(with_thing(f"{{x: {default}}}"), thing, **{} if given is None else {"x": given})
    spec = scenario.setup[0].objects[0]["spec"]
    assert spec == {"alone": alone, "quoted": text, "within": [f"a={text}"], f"k{text}": 1}
    assert (type(spec["alone"]), type(spec["quoted"])) == (type(alone), str)


def test_one_choice_gives_several_settings(read):
    off, on = read(LINKED), read(LINKED, sync="on", planes="5")
    assert (off.steps[0].seconds, off.steps[1].command) == (1, "echo off no $(date)")
    assert (on.steps[0].seconds, on.steps[1].command) == (2, "echo on yes $(date)")
    assert (off.steps[2].fault.kind, on.steps[2].fault.kind) == ("pause", "kill")
    assert (off.cluster.control_planes, on.cluster.control_planes) == (3, 5)


def test_other_texts_with_dollars_and_braces_stay(read):
    texts = ["$x", "${x}", "$(x)", "$$(x)", "{{ x }}", "${{ x }}", "$(params)"]
    own = ["$(params.x)", "$$(params.y)"]
    without = read(with_thing("null"), json.dumps(texts + own))
    assert without.setup[0].objects[0]["spec"] == texts + own
    declared = read(with_thing("{x: a}"), json.dumps(texts + own))
    assert declared.setup[0].objects[0]["spec"] == [*texts, "a", "$(params.y)"]


@pytest.mark.parametrize(
    ("parameters", "thing", "settings", "message"),
    [
        ("{size: 1}", "$(params.sise)", {}, "thing.yaml:4: spec: unknown parameter 'sise': did"),
        ("{x: 1}", "$(params.x )", {}, "thing.yaml:4: .* must end with"),
        ("{x: 1}", "{}", {}, "my.yaml:4: spec.parameters.x: is not used"),
        ("{size: 1}", "{}", {"sise": "2"}, "my.yaml:4: .*unknown parameter 'sise': did you mean"),
        ("{x: 1}", "{}", {"x": "many"}, "my.yaml:4: spec.parameters.x: must be a number"),
        ("{x: true}", "{}", {"x": "2"}, "must be true or false"),
        ("{x: {choices: [on, off]}}", "{}", {"x": "true"}, "unknown choice 'true'.*on, off"),
        ("{x: {default: c, choices: [a]}}", "{}", {}, "x.default: unknown choice"),
        ("{x: {choices: {a: {p: 1}, b: {}}}}", "{}", {}, "choices.b: 'p' is missing"),
        ("{x: {choices: {a: {p: [1]}}}}", "a$(params.x.p)", {}, "is a list: write it alone"),
        ("{x: {defualt: 1}}", "{}", {}, "did you mean 'default'"),
        ("{x: [1, 2]}", "{}", {}, "not a list"),
        ("{x: }", "{}", {}, "not nothing"),
        ("{x: 1, y: $(params.x)}", "{}", {}, "cannot refer to another"),
        ("[x]", "{}", {}, "must be a mapping"),
        ("{}", "{}", {"controlPlanes": "12"}, "controlPlanes: must be a whole number from 1 to 9"),
    ],
)
def test_a_mistake_is_told_with_its_place(read, parameters, thing, settings, message):
    with pytest.raises(BadFile, match=message):
        read(with_thing(parameters), thing, **settings)


def test_the_cluster_of_any_scenario_can_be_set_and_the_command_repeats_that():
    scenario = read_scenario("leader-kill", settings={"controlPlanes": "5", "fast": "off"})
    cluster = scenario.cluster
    assert (cluster.control_planes, cluster.realistic, cluster.nodes) == (5, True, 2)
    words = shlex.split(plan(scenario, "leader-kill", simulate=True).command)
    assert words[5:] == ["--set", "controlPlanes=5", "--set", "fast=off", "--seed", "0"]


def test_a_written_scenario_has_the_values_in_it(read):
    scenario = read(LINKED, sync="on")
    again = read(yaml_of(scenario).partition("spec:\n")[2])
    assert (again.steps, again.cluster) == (scenario.steps, scenario.cluster)


def test_the_schema_accepts_references_but_no_other_text():
    validator = jsonschema.Draft7Validator(json_schema())
    text = HEAD + LINKED.replace(" on:", " 'on':").replace(" off:", " 'off':")
    validator.validate(yaml.safe_load(text))
    assert not validator.is_valid(yaml.safe_load(text.replace("$(params.planes)", "three")))


def test_python_sets_parameters():
    spec = {
        "parameters": {"nodes": 2},
        "cluster": {"controlPlanes": 1, "nodes": "$(params.nodes)"},
        "description": "with $(params.nodes) nodes",
        "steps": [],
    }
    outcome = run_scenario(spec, simulate=True, parameters={"nodes": 0})
    assert outcome.journal.run.scenario["spec"]["description"] == "with 0 nodes"
