"""A suite writes the patches of its failed tests, and prints a command that applies them."""

import json
import shlex
from pathlib import Path

import pytest
import yaml

from k8slite.cli import chaos_suites
from k8slite.cli.main import main
from k8slite.lab.journal.diagnosis import Diagnosis
from k8slite.lab.journal.fixes import AddFlag, Fix, SetField, Target
from k8slite.lab.journal.verdict import Check, Result, Verdict, Violation
from k8slite.lab.kits.service.suite.results import ServiceRow
from k8slite.lab.suites.shared.contract import SuiteTest
from tests.k8slite.lab.suites.shared.test_patches import PASSWORD, service, web

WEB = Target("apps/v1", "Deployment", "default", "web")
TWO = SetField(WEB, ("spec", "replicas"), 1, 2)
PATIENT = SetField(WEB, ("spec", "minReadySeconds"), None, 3)
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}}


@pytest.fixture(autouse=True)
def _manifests(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    secret = {**SECRET, "stringData": {"password": PASSWORD}}
    Path("my app").mkdir()
    Path("my app/web.yaml").write_text(yaml.safe_dump_all([web(), service(), secret]))


@pytest.fixture
def suite_of(monkeypatch):
    """Parse a command line, and return its suite instead of running that."""

    def parse(command):
        suites = []
        with monkeypatch.context() as patch:
            patch.setattr(chaos_suites, "run_suite", lambda suite: suites.append(suite) or 0)
            assert main(shlex.split(command)[1:]) == 0
        suites[0].clusters.check()
        return suites[0]

    return parse


def row(name, *changes):
    found = [Diagnosis("noBudget", "it broke", Fix.of("repair it", changes))]
    result = Result.FAIL if changes else Result.PASS
    violation = Violation(1, "errors", diagnoses=found) if changes else None
    verdict = Verdict(name, [Check("errors", result, "errors", violation=violation)])
    return ServiceRow(SuiteTest(name, name), verdict, result)


def printed(suite, capsys, *rows):
    """Show results, and return the command that they offer."""
    suite._show(rows)
    lines = capsys.readouterr().out.splitlines()
    return next((line.strip() for line in lines if line.startswith("  k8slite")), None)


def deployed(suite):
    (spec,) = (
        o["spec"]
        for o in suite.clusters.deployment.manifests.objects
        if "template" in o.get("spec", ())
    )
    return spec.get("replicas"), spec.get("minReadySeconds")


COMMAND = "k8slite chaos service web:http -f 'my app' --report out"


def test_each_printed_command_repeats_the_failed_tests_with_all_patches_so_far(suite_of, capsys):
    first = printed(suite_of(COMMAND), capsys, row("crash", TWO), row("node"), row("drain", TWO))
    assert first in Path("out/summary.md").read_text()
    assert "Try the fixes" in Path("out/report.html").read_text()
    suite = suite_of(first)
    assert (suite.kinds, deployed(suite)) == (["crash", "drain"], (2, None))
    suite = suite_of(printed(suite, capsys, row("crash"), row("drain", PATIENT)))
    assert (suite.kinds, deployed(suite)) == (["drain"], (2, 3))
    assert printed(suite, capsys, row("drain")) is None
    assert deployed(suite_of(first)) == (2, 3)


def test_a_new_report_drops_the_patches_that_its_tests_did_not_use(suite_of, capsys):
    printed(suite_of(COMMAND), capsys, row("crash", TWO))
    printed(suite_of(COMMAND), capsys, row("crash"))
    assert list(Path("out/fixes").glob("*")) == []


def test_a_patch_that_the_user_has_edited_is_used_and_never_overwritten(suite_of, capsys):
    first = printed(suite_of(COMMAND), capsys, row("crash", TWO))
    path = Path("out/fixes/deployment-web.yaml")
    path.write_text(path.read_text().replace("replicas: 2", "replicas: 4"))
    second = printed(suite_of(first), capsys, row("crash", PATIENT))
    assert deployed(suite_of(second)) == (4, 3)
    assert printed(suite_of(COMMAND), capsys, row("crash", TWO)) is None
    assert "replicas: 4" in path.read_text()


@pytest.mark.parametrize(
    "change",
    [
        SetField(WEB, ("metadata", "annotations", "url"), None, f"db://app:{PASSWORD}@db"),
        SetField(Target("apps/v1", "Deployment", "default", "made-by-operator"), TWO.path, 1, 2),
        SetField(Target("apps/v1", "Deployment", "default", "web", "Shop a"), TWO.path, 1, 2),
    ],
    ids=["password", "not in the files", "owned"],
)
def test_no_patch_is_written_with_a_password_or_for_an_operators_object(change, suite_of, capsys):
    for command in (COMMAND, f"{COMMAND} --setup 'build an image'"):
        assert printed(suite_of(command), capsys, row("crash", change)) is None
    assert not Path("out/fixes").exists()


def test_a_fix_for_the_client_is_a_flag_of_the_command(suite_of, capsys):
    command = printed(suite_of(COMMAND), capsys, row("crash", AddFlag("--path", "/a b")))
    assert suite_of(command).load["path"] == "/a b"


def test_json_names_the_component_and_the_command(suite_of, capsys):
    suite_of(f"{COMMAND} -o json")._show([row("crash", TWO)])
    fixes = json.loads(capsys.readouterr().out)["fixes"]
    assert sorted(fixes["files"]) == sorted(p.name for p in Path(fixes["component"]).iterdir())
    assert deployed(suite_of(fixes["command"])) == (2, None)


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        (["--name", "local"], "--fixes is for a temporary cluster"),
        (["-f", "other.yaml"], "is for the Deployment default/web, which -f lacks"),
        (["--setup", "helm install", "--save", "saved"], "--save cannot repeat"),
    ],
)
def test_patches_that_have_no_temporary_target_are_refused(flags, words, suite_of, capsys):
    printed(suite_of(COMMAND), capsys, row("crash", TWO))
    Path("other.yaml").write_text(yaml.safe_dump_all([web(name="other"), service()]))
    assert main(["chaos", "service", "web", "--fixes", "out/fixes", *flags]) == 2
    assert words in capsys.readouterr().err
