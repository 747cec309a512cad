"""YAML in manifests and request bodies means what it means to kubectl."""

import json
import random
import subprocess

import pytest
import yaml

from k8slite.api.encoding import yaml_codec
from k8slite.grammar.documents import BadFile, parse_documents

HEAD = "apiVersion: example.com/v1\nkind: Toy\nmetadata: {name: a}\n"
VALUES = {
    "[1e+06, 2.0, 1.5, 0o644, 0644, 08, 0XF, 1_0]": [1000000, 2, 1.5, 420, 420, 8, 15, 10],
    "[y, N, off, 'y', yEs, 1:30, 1e999]": [True, False, False, "y", "yEs", "1:30", "1e999"],
    "[!!binary aGk=, !!str 1, !!int '2', !vault 3]": ["hi", "1", 2, "3"],
    "{a: 1, <<: {a: 2, b: 2}, b: 3}": {"a": 2, "b": 3},
    "{<<: [{a: 1}, {a: 2, b: 2}]}": {"a": 1, "b": 2},
    "{1.10: a, 1e6: b, 100.0: c, n: d}": {"1.1": "a", "1e+06": "b", "100": "c", "false": "d"},
}


def random_words(count):
    rng = random.Random(0)
    words = {"".join(rng.choices("0011789eE+-._xob", k=rng.randint(1, 6))) for _ in range(count)}
    return [*sorted(words - {"-"}), "y", "n", "on", "null", "2001-01-01"]


def read(text):
    return parse_documents(text, "a.yaml", is_manifest=True)[0].data


@pytest.mark.parametrize("text", VALUES)
def test_values_have_the_types_that_kubectl_gives_them(text):
    assert repr(read(text)) == repr(yaml_codec.load(text, is_manifest=True)) == repr(VALUES[text])


@pytest.mark.tool("kubectl")
def test_random_words_are_read_as_the_real_kubectl_reads_them():
    text = HEAD + "v:\n" + "".join(f"- {item}\n" for item in [*VALUES, *random_words(3000)])
    command = ["kubectl", "label", "--local", "a=b", "-f", "-", "-o", "json"]
    printed = subprocess.check_output(command, input=text, text=True)
    assert read(text)["v"] == json.loads(printed)["v"]


@pytest.mark.parametrize("text", [".inf", "!!binary '!'", "!!int x", "{~: a}", "{<<: 1}"])
def test_a_value_that_kubectl_refuses_is_reported_with_its_line(text):
    with pytest.raises(BadFile, match=r"a\.yaml:4: not valid YAML"):
        read(f"{HEAD}v: {text}\n")


@pytest.mark.parametrize("is_fast", [False, True])
def test_written_strings_are_strings_in_both_dialects(is_fast):
    words = random_words(500)
    text = yaml.dump(words, Dumper=yaml_codec.dumper(is_fast=is_fast))
    assert read(text) == yaml.safe_load(text) == words


def test_names_in_scenarios_and_configuration_files_remain_text():
    assert parse_documents("{n: y, 1e3: 08}", "a")[0].data == {"n": "y", "1e3": "08"}


@pytest.mark.parametrize("depth", [300, 2000])
def test_json_that_is_too_deep_gets_no_yaml_error(depth):
    with pytest.raises(BadFile, match="nested too deeply"):
        read('{"a": "\\ud83d\\ude00", "b": ' + "[" * depth + "]" * depth + "}")
