"""A file means what its author wrote, or is refused by name."""

import json
import os
import shlex
import subprocess
import sys

import pytest

from k8slite.cli import chaos_check
from k8slite.cli.main import main
from k8slite.cluster.options.files import read_config
from k8slite.grammar.documents import BadFile
from k8slite.lab.faults import vocabulary
from k8slite.lab.journal import history_files
from k8slite.lab.report.results.summary import printable_command
from k8slite.lab.scenario import written
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.workloads.clients import READY_MADE, settings

HEAD = "apiVersion: k8slite.io/v1\nkind: Scenario\n"
APPS = "apps: [{name: db, pods: default/app=redis, leader: {database: redis}}]"


@pytest.fixture
def read(tmp_path):
    def read(*lines, **settings):
        (tmp_path / "s.yaml").write_text(HEAD + "spec:\n" + "".join(f"  {x}\n" for x in lines))
        return read_scenario(tmp_path / "s.yaml", settings=settings)

    return read


def load(fields):
    return APPS, f"load: [{{set: {{{fields}}}}}]", "steps: [{wait: 1s}]"


@pytest.mark.parametrize("text", ["012345", "1.10", "0x1F", "1_000", "+1", "1.0e+3", "yes", "NO"])
def test_a_variable_keeps_its_spelling(read, text):
    client = "client: {use: redis, env: {CLIENT_PASSWORD: %s, ON: 1}}"
    wanted = {"CLIENT_PASSWORD": text, "ON": "1"}
    assert dict(read(*load(client % text)).load[0].client.env) == wanted
    through = read(f"parameters: {{pw: {text}}}", *load(client % "$(params.pw)"))
    assert dict(through.load[0].client.env) == wanted


def test_an_expected_value_keeps_its_spelling_and_a_manifest_keeps_its_numbers(read):
    manifest = "{apiVersion: a.io/v1, kind: A, metadata: {name: a}, env: {mode: 0644}}"
    expect = "expect: [{object: {ref: cm/a, jsonPath: .data.v, equals: 1.10}}]"
    scenario = read(f"setup: [{manifest}]", "steps: [{wait: 1s}]", expect)
    assert scenario.expect[0].equals == "1.10"
    assert scenario.setup[0].objects[0]["env"] == {"mode": 0o644}


def test_a_number_that_yaml_reads_as_octal_is_refused(read):
    with pytest.raises(BadFile, match=r"spec\.seed: YAML reads 010 as the octal number 8"):
        read("seed: 010", "steps: [{wait: 1s}]")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ("client: {use: redis, env: {CLIENT_TLS: enabled}}", "CLIENT_TLS: must be true or false"),
        ("client: {use: redis, env: {CLIENT_SSL: true}}", "unknown variable 'CLIENT_SSL'"),
        ("client: {use: mysql, env: {CLIENT_TLS_CERT: a}}", "CLIENT_TLS_CERT: applies only to"),
        ("client: redis, direct: true, failover: none", "failover: must be required, optional"),
        ("client: redis, direct: true, endpoints: [{host: 'a:1', port: 2}]", "has the port 1"),
    ],
)
def test_a_setting_that_would_be_misread_is_refused(read, fields, message):
    with pytest.raises(BadFile, match=message):
        read(*load(fields))


def test_an_optional_failover_is_not_required_and_an_endpoint_may_have_a_port(read):
    fields = "client: redis, direct: true, failover: optional, endpoints: ['rw:6380', 'fd00::1']"
    found = read(*load(fields)).load[0]
    assert found.failover == ""
    assert [(e.host, e.port) for e in found.endpoints] == [("rw", 6380), ("fd00::1", 0)]


def test_every_variable_of_the_built_in_clients_is_accepted():
    for client in READY_MADE.values():
        words = client.path.read_text().split('"')
        used = {word for word in words if word.startswith("CLIENT_") and word.isidentifier()}
        assert {"CLIENT_TLS"} <= used <= set(settings.VARIABLES)


@pytest.mark.slow
@pytest.mark.parametrize(("value", "shown"), [("Yes", "True"), ("off", "False"), ("y?", "must be")])
def test_a_copy_of_a_client_reads_a_switch_in_any_spelling(value, shown):
    code = f"import runpy; print(runpy.run_path({str(READY_MADE['redis'].path)!r})['TLS'])"
    env = {**os.environ, "K8SLITE_POD_IP": "", "K8SLITE_POD_IPS": "", "CLIENT_TLS": value}
    done = subprocess.run([sys.executable, "-c", code], env=env, capture_output=True, text=True)
    assert shown in done.stdout + done.stderr


@pytest.mark.parametrize(
    "step",
    [
        "lose-disk: {target: 'pod:default/db-0', volumes: []}",
        "lose-disk: {target: 'pod:default/db-0', volumes: }",
        "parallel: [{kill: {target: {pods: {names: []}}}}]",
    ],
)
def test_an_empty_list_does_not_select_everything(read, step):
    with pytest.raises(BadFile, match=r"(volumes|names): the list is empty"):
        read(f"steps: [{{{step}}}]")


def test_an_empty_list_of_volumes_still_means_all_in_python_and_in_journals():
    fault = vocabulary.parse_step({"lose-disk": {"target": "pod:default/db-0", "volumes": []}})
    assert vocabulary.write_step(fault) == {"lose-disk": {"target": "pod:default/db-0"}}


def test_too_many_steps_are_refused(read, monkeypatch):
    monkeypatch.setattr(written, "STEPS_MAX", 2)
    with pytest.raises(BadFile, match="at most 2 steps"):
        read("steps: [{wait: 1s}, {sequence: [{wait: 1s}]}]")


def test_a_no_break_space_is_named(read):
    with pytest.raises(BadFile, match="no-break space"):
        read("steps: [{wait: 1s}]", "\xa0seed: 1")


def test_a_dry_run_prints_neither_escapes_nor_text_for_json(tmp_path, capsys):
    (file := tmp_path / "s.yaml").write_text(
        HEAD + 'metadata: {name: "a\\e[31mb"}\nspec: {steps: [{wait: 1s}]}'
    )
    assert main(["chaos", "run", str(file), "--dry-run"]) == 0
    assert "scenario a\\x1b[31mb is valid" in capsys.readouterr().out
    assert main(["chaos", "run", str(file), "--dry-run", "-o", "json"]) == 0
    assert json.loads(capsys.readouterr().out)["name"] == "a\x1b[31mb"


@pytest.mark.parametrize("value", ["one\ntwo", "a\tb 'c'\n", "\x1b[0m\u202e"])
def test_a_printed_command_passes_the_same_value(value):
    line = printable_command(shlex.join(["printf", "%s", value]))
    assert line.isprintable()
    assert subprocess.check_output(["bash", "-c", line]).decode() == value


def test_a_history_beyond_the_limit_is_refused(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(history_files, "BYTES_MAX", 10)
    assert main(["chaos", "check", "--workload", "set", "/dev/zero"]) == 2
    assert "larger than 1 GiB" in capsys.readouterr().err


@pytest.mark.parametrize("error", [MemoryError, KeyError, OSError, RecursionError])
def test_a_crash_has_the_exit_code_of_no_verdict(error, monkeypatch, capsys):
    def crash(*arguments):
        raise error("x")

    monkeypatch.setattr(chaos_check, "_checker", crash)
    assert main(["chaos", "check", "--workload", "set", "h.json"]) == 4
    assert capsys.readouterr().err.startswith("error: ")


def test_a_node_label_in_a_clusters_config_keeps_its_spelling(tmp_path):
    text = (
        "apiVersion: k8slite.io/v1\nkind: Cluster\nspec: {nodes: [{labels: {rack: 010, gpu: no}}]}"
    )
    (file := tmp_path / "c.yaml").write_text(text)
    assert "(('gpu', 'no'), ('rack', '010'))" in repr(read_config(file).options)
