"""`k8slite chaos run` from a file to its exit code, on simulated clusters."""

import json

import pytest

from k8slite.cli.command import main
from k8slite.experiments import Invalid, run_scenario

HEAD = "apiVersion: k8slite.io/v1\nkind: Scenario\nspec:\n"
SMALL = f"{HEAD}  cluster: {{controlPlanes: 1, nodes: 0, fast: true}}\n"
FAULT = "  steps: [{pause: {target: raftkv-1, for: 1s}}, {wait: 2s}]\n"
WIDGETS = """\
apiVersion: example.com/v1
kind: Widget
metadata: {name: one, namespace: shop}
---
apiVersion: v1
kind: Secret
metadata: {name: key, namespace: shop}
stringData: {password: open-sesame}
---
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))

    def run(*flags, **files):
        for name, text in files.items():
            (tmp_path / f"{name}.yaml").write_text(text)
        try:
            code = main(["chaos", "run", *(f"{name}.yaml" for name in files), *flags])
        except SystemExit as stop:
            code = stop.code
        return code, *capsys.readouterr()

    return run


@pytest.mark.long
@pytest.mark.slow
def test_several_files_get_a_report_each_and_the_gravest_exit_code(run, tmp_path):
    (tmp_path / "widgets.yaml").write_text(WIDGETS)
    good = f"""{SMALL}\
  setup: [widgets.yaml]
  load: [{{api: {{}}}}, {{store: {{}}}}]
  steps:
  - pause: {{target: raftkv-1, for: 1s}}
  - wait: {{until: {{object: {{ref: widget/one, namespace: shop}}}}, timeout: 10s}}
  - delete: {{apiVersion: example.com/v1, kind: Widget, metadata: {{name: one, namespace: shop}}}}
  expect: [{{object: {{ref: widget/one, namespace: shop, absent: true}}}}]
"""
    strict, idle = f"{SMALL}{FAULT}  expect: [{{writeGap: 500ms}}]", f"{SMALL}{FAULT}  load: []"
    code, out, err = run("--simulate", "--report", "out", good=good, strict=strict, idle=idle)
    summary = [line.split() for line in out.splitlines()[-3:]]
    assert summary == [["PASS", "good"], ["FAIL", "strict"], ["INCONCLUSIVE", "idle"]], out
    assert code == 1
    assert "pause raftkv-1 for 1s" in err
    assert "open-sesame" not in (tmp_path / "out/good/journal.jsonl").read_text()
    written = {path.name for path in (tmp_path / "out/strict").iterdir()}
    assert written == {"report.html", "junit.xml", "trace.json", "journal.jsonl", ".k8slite-files"}


@pytest.mark.slow
def test_a_setup_that_never_gets_ready_is_inconclusive_and_says_why(run):
    text = f"{SMALL}{FAULT}  setup: [shipped:web]\n  setupTimeout: 3s"
    code, out, err = run("--simulate", "-o", "json", mine=text)
    assert (code, json.loads(out)["result"]) == (3, "inconclusive")
    assert "deployment/web: 0 of 3 pods are ready" in json.loads(out)["reason"]
    assert "pause" not in err


@pytest.mark.slow
def test_a_manifest_that_the_api_refuses_is_a_bad_file(run):
    text = f"{SMALL}{FAULT}  setup:\n  - {{apiVersion: v1, kind: Secret, metadata: {{name: A_}}}}"
    code, _, err = run("--simulate", mine=text)
    assert code == 2
    assert "error: mine.yaml:7: spec.setup[0]: the API refuses secret/A_" in err


@pytest.mark.mostly_long(3)
@pytest.mark.parametrize(
    ("flags", "spec", "words"),
    [
        ((), "  steps: [{kill: raftkv-4}]", "bad.yaml:4: "),
        ((), "  steps: [{power-loss: raftkv-1}]", "--simulate"),
        ((), f"{FAULT}  cluster: {{runtime: fake}}\n  load: [{{http: web}}]", "bad.yaml:6: "),
        (("--simulate",), "  steps: [{run: date}]", "without --simulate"),
        (("--name", "absent"), FAULT, "unknown cluster 'absent'"),
        (("--seeds", "0:3"), FAULT, "--seeds needs --simulate"),
        (("--simulate", "--seeds", "3:3"), FAULT, "not a range"),
        (("--simulate", "--keep"), FAULT, "--keep is for process clusters"),
        (("--report", "good.yaml/below"), FAULT, "cannot write there"),
    ],
)
def test_nothing_starts_if_anything_is_wrong(flags, spec, words, run, tmp_path):
    fake = f"{HEAD}  cluster: {{runtime: fake}}\n{FAULT}"
    code, out, err = run(*flags, good=fake, bad=HEAD + spec)
    assert (code, out) == (2, "")
    assert err.startswith("error: ")
    assert words in err
    assert not list(tmp_path.glob("home/chaos-*"))


def test_a_setting_for_a_running_cluster_is_refused_with_the_way_to_get_it(run):
    code, _, err = run("--name", "mine", "--realistic", mine=SMALL + FAULT)
    assert code == 2
    assert "realistic: cannot be set for the running cluster mine" in err
    assert "`k8slite up`" in err


def test_python_gets_the_path_of_a_mistake():
    with pytest.raises(Invalid, match=r"spec\.steps\[0\]\.wait: .*no unit"):
        run_scenario({"steps": [{"wait": 2}]}, simulate=True)


@pytest.mark.long
@pytest.mark.slow
def test_simulated_files_print_their_verdicts_in_order_whichever_ends_first(run):
    longer = f"{SMALL}  steps: [{{pause: {{target: raftkv-1, for: 1s}}}}, {{wait: 8s}}]\n"
    strict = f"{SMALL}{FAULT}  expect: [{{writeGap: 500ms}}]"
    code, out, err = run("--simulate", "--jobs", "2", longer=longer, strict=strict)
    assert code == 1
    assert out.index("PASS longer") < out.index("FAIL strict")
    assert err.index("strict | ") < err.rindex("longer | ")


def test_parallel_runs_cannot_share_a_users_cluster(run):
    code, _, err = run("--name", "mine", "--jobs", "2", good=SMALL)
    assert (code, "--jobs must be 1 with --name" in err) == (2, True)
