"""The workload in examples/plugin gets clients, verdicts and `chaos check` like a built-in one."""

import json
from pathlib import Path

import pytest
import trio

from k8slite.cli.main import main
from k8slite.experiments import ApplicationLoad, Journal, judge
from k8slite.lab.base.table import extended
from k8slite.lab.report.results import write_results
from k8slite.lab.scenario.files import read_scenario
from tests.k8slite.lab.kits.history.applications import Application
from tests.k8slite.lab.kits.history.test_applications import rejoin, split

EXAMPLE = Path(__file__).parents[2] / "examples/plugin"


@pytest.fixture
def classes():
    return read_scenario(EXAMPLE / "freshness.yaml").extensions


async def read_own_copy(app, client, op):
    return app.data.apply(op, client) if op["f"] == "write" else None


@pytest.mark.long
@pytest.mark.parametrize(("within", "result"), [("500ms", "fail"), ("2.1s", "pass")])
async def test_its_option_reaches_the_checker_in_a_run_and_in_an_export(
    autojump_clock, classes, within, result, tmp_path, capsys
):
    app = Application(read_own_copy)
    with extended(classes):
        check = await app.run("freshness", split, rejoin, within=within, rate=40)
        write_results(Journal(app.records), judge(Journal(app.records)), tmp_path)
    assert check.result == result
    assert result == "pass" or check.text.endswith("old; db-0 was cut off")
    flags = [
        "--plugin",
        str(EXAMPLE / "freshness_plugin.py"),
        "--option",
        f"within={within}",
        "-o",
        "json",
    ]
    history = str(tmp_path / "history-freshness.jsonl")
    await trio.to_thread.run_sync(
        main, ["chaos", "check", "--workload", "freshness", *flags, history]
    )
    assert json.loads(capsys.readouterr().out)["result"] == result


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"writes": ("put",)}, "lack 'put'"),
        ({"writes": "write"}, "in tuples"),
        ({"checker": dict}, "subclass of HistoryChecker"),
    ],
)
def test_a_wrong_declaration_is_refused(classes, changes, words):
    load = next(cls for cls in classes if issubclass(cls, ApplicationLoad))
    with pytest.raises(TypeError, match=words):
        type("Mine", (load,), {"kind": "mine", **changes})


def test_an_incomplete_declaration_is_refused():
    with pytest.raises(TypeError, match="must set writes and checker"):
        type("Mine", (ApplicationLoad,), {"kind": "mine", "operations": ("get",)})
