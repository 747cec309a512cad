"""The explorer against real operators. `python -m tests.campaign.operators` tries all plans."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from k8slite.experiments import judge, read_journal
from tests.campaign.operators.cases import HERE, PLANTED, PYTHON, explore, is_found

pytestmark = pytest.mark.slow

K8SLITE = Path(sys.executable).with_name("k8slite")
FILES = "--setup", "crd.yaml", "--workload", "create.yaml", "change.yaml"


def explorations(*, is_mistaken):
    """Explore one variant of each operator. They mostly wait, so several run at a time."""

    def run(name):
        case = PLANTED[name]
        command, patience = (case.mistaken, 4) if is_mistaken else (case.corrected, 60)
        return explore(command, only=case.perturbation, settle=0.3, patience=patience)

    with ThreadPoolExecutor(3) as pool:
        yield {name: pool.submit(run, name) for name in PLANTED}
        pool.shutdown(cancel_futures=True)


@pytest.fixture(scope="module")
def mistaken():
    yield from explorations(is_mistaken=True)


@pytest.fixture(scope="module")
def corrected():
    yield from explorations(is_mistaken=False)


@pytest.mark.long
@pytest.mark.parametrize("name", PLANTED)
def test_a_mistake_is_found(mistaken, name):
    found = mistaken[name].result()
    for folder in {bug.file.parent for bug in found.bugs if bug.file}:
        shutil.rmtree(folder)
    assert is_found(PLANTED[name], found), found.summary(color=False)
    with pytest.raises(AssertionError, match="repeat: k8slite chaos run"):
        found.check()


@pytest.mark.long
@pytest.mark.parametrize("name", PLANTED)
@pytest.mark.campaign
def test_a_corrected_twin_passes(corrected, name):
    corrected[name].result().check()


def chaos(*arguments, cwd=HERE):
    return subprocess.run([K8SLITE, "chaos", *arguments], cwd=cwd, capture_output=True, text=True)


@pytest.mark.long
@pytest.mark.campaign
def test_the_command_reports_a_bug_and_its_file_repeats_it(tmp_path):
    operator = "--run", PLANTED["blind-overwrite"].mistaken, "--only", "conflict"
    earlier = "# A bug of an earlier exploration.\napiVersion: k8slite.io/v1\nkind: OperatorPlan\n"
    (tmp_path / "bug-2.yaml").write_text(earlier)
    done = chaos("operator", *operator, *FILES, "--settle", "300ms", "--report", tmp_path)
    assert done.returncode == 1, done.stderr
    assert "+   metadata.labels: lost" in done.stdout
    assert {path.name for path in tmp_path.iterdir()} == {
        ".k8slite-files",
        "bug-1.yaml",
        "journal.jsonl",
        "journals",
        "junit.xml",
        "report.html",
        "trace.json",
    }
    assert "somebody else has changed the object" in (tmp_path / "report.html").read_text()
    judged = judge(read_journal(tmp_path / "journals" / "bug-1.jsonl"))
    assert judged.decisive.text in done.stdout
    again = chaos("run", "bug-1.yaml", "-o", "json", cwd=tmp_path)
    assert again.returncode == 1, again.stderr
    (bug,) = json.loads(again.stdout)["bugs"]
    assert bug["text"] in done.stdout


@pytest.mark.long
def test_an_operator_that_does_not_start_is_inconclusive():
    exploration = explore(f"{PYTHON} -c 'import no_such_module'")
    assert exploration.verdict.exit_code == 3
    assert "No module named 'no_such_module'" in exploration.summary(color=False)


@pytest.mark.long
def test_the_released_plan_of_a_crash_finds_its_bug():
    done = chaos("run", Path(__file__).with_name("released-plan.yaml"))
    assert done.returncode == 1, done.stderr
    assert "web-* was created twice" in done.stdout


@pytest.mark.long
def test_an_operator_that_only_writes_at_its_start_is_inconclusive():
    script = "from api import *; call('POST', CONFIGMAPS, {'metadata': {'generateName': 'a'}})"
    exploration = explore([sys.executable, "-S", "-c", f"{script}; work(print)"], settle=0.2)
    assert exploration.verdict.exit_code == 3
    assert "has changed no object for the workload" in exploration.verdict.reason


@pytest.mark.long
def test_an_unknown_field_in_the_workload_is_named(tmp_path):
    (tmp_path / "a.yaml").write_text((HERE / "create.yaml").read_text().replace("color", "hue"))
    operator = "--run", PLANTED["edges"].corrected, "--settle", "200ms", "-j", "1"
    done = chaos("operator", *operator, "--setup", "crd.yaml", "--workload", tmp_path / "a.yaml")
    assert done.returncode == 2
    assert ".spec.hue" in done.stderr


@pytest.mark.long
@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("--workload", "missing.yaml"), "missing.yaml cannot be read"),
        (("--only", "lost-replay"), "did you mean 'lost-reply'"),
        (("--patience", "soon"), "--patience: must be a duration"),
    ],
)
def test_a_mistake_in_the_arguments_is_refused(arguments, words):
    done = chaos("operator", "--run", "true", *FILES, *arguments)
    assert done.returncode == 2
    assert words in done.stderr
