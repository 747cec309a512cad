"""A mistake in a user's fault, workload or checker names its file and line, and never passes."""

import json
import re
import subprocess

import pytest
import trio

from k8slite.experiments import BadFile, Invalid, Workload, run_scenario
from k8slite.lab.base.table import Table
from k8slite.lab.base.user_code import UserCodeError, first_error
from k8slite.lab.checkers import CHECKERS, judge
from k8slite.lab.experiments.experiment import plan
from k8slite.lab.journal import End, Journal, JournalWriter, Run
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.scenario.format import mapping_of, scenario_from
from k8slite.lab.workloads import open_loads
from k8slite.lab.workloads.http import HttpLoad
from raftkv.base.python import module_command

HEAD = "import attrs, sys; from k8slite.experiments import *\n"
OPEN = "\n  async def open(self, context): return Client()"
ACT = "\n  async def act(self, context): yield"
CHECK = "\n  def check(self, journal): return self.conclude('fine')"
MINE = "class Mine(Workload):\n  kind = 'mine'"
FROZEN = "@attrs.frozen(kw_only=True)\n"


@pytest.fixture
def read(tmp_path):
    def read(source, **spec):
        (tmp_path / "my.py").write_text(HEAD + source)
        spec = {"plugins": ["my.py"], "steps": [{"wait": "1s"}], **spec}
        document = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec}
        (tmp_path / "s.json").write_text(json.dumps(document))
        return read_scenario(tmp_path / "s.json")

    return read


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("x = 1\nclass Mine(:", r"SyntaxError: .*my.py:3\)"),
        ("import missing", r"ModuleNotFoundError: .*my.py:2\)"),
        ("sys.exit(0)", r"SystemExit: 0 .*my.py:2\)"),
        ("x = 1", "my.py has no subclass of"),
        (MINE, r"Mine \(.*my.py:2\) lacks the method open"),
        ("class Mine(ScriptedFault): kind = 'mine'", r"my.py:2\) lacks the method act"),
        ("class Mine(Checker): kind = 'mine'", r"needs a method check.*my.py:2\)"),
        ("class Mine(Workload):" + OPEN, r"my.py:2\) needs a word"),
        ("class Mine(Workload):\n  kind = 'http'" + OPEN, r"my.py:2\) .* taken by HttpLoad"),
        ("class Mine(ScriptedFault):\n  kind = 'powerLoss'" + ACT, "taken by PowerLoss"),
        ("class Mine(ScriptedFault):\n  kind = 'wait'" + ACT, "which k8slite uses"),
        ("class Mine(Checker):\n  kind = 'writes'" + CHECK, "taken by Writes"),
        (f"{MINE}{OPEN}\nclass Other(Mine): kind = 'mine'", r"my.py:5\) .* by Mine \(.*my.py:2"),
        (f"{MINE}\n  n: int = option(TEXT, ''){OPEN}", "needs the decorator"),
        (f"{FROZEN}{MINE}\n  n: int = 1{OPEN}", "must declare n as an option"),
        (
            f"{FROZEN}class F(ScriptedFault):\n  kind = 'f'\n  name: str = option(TEXT, ''){ACT}",
            "cannot have an option called 'name'",
        ),
        (f"{MINE}{OPEN}\n  def checkers(self): return 1 / 0", r"ZeroDivisionError.*my.py:5\)"),
        (f"{MINE}{OPEN}\n  def checkers(self): return [7]", "is not a subclass of Checker"),
    ],
)
def test_a_bad_plugin_is_refused_when_the_scenario_is_read(source, message, read):
    with pytest.raises(BadFile, match=f"s.json:1: spec.*{message}"):
        read(source, load=[{"mine": {}}])


def test_a_missing_file_and_a_wrong_argument(read):
    with pytest.raises(BadFile, match=r"spec.plugins\[0\]: .*other.py cannot be read"):
        read("", plugins=["other.py"])
    with pytest.raises(Invalid, match="is not a subclass of Fault"):
        run_scenario("leader-kill", faults=[HttpLoad])


def test_a_plugin_belongs_to_its_scenario_and_says_where_it_is_available(read):
    source = f"{MINE}{OPEN}\n  def why_not(self, cluster): return 'no' * cluster.simulated"
    scenario = read(source, load=[{"mine": {}}])
    with pytest.raises(Invalid, match=r"spec.load\[0\]: no"):
        plan(scenario, simulate=True)
    with pytest.raises(Invalid, match="unknown load 'mine'"):
        scenario_from(mapping_of(scenario))  # reading what a journal holds runs no file


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("async def invoke(self, op): raise KeyError('x')", r"KeyError: 'x' \(.*my.py:6\)"),
        ("async def invoke(self, op): sys.exit(0)", r"SystemExit: 0 \(.*my.py:6\)"),
        ("async def invoke(self, op): pass", r"invoke must return an Op.*my.py:5\)"),
        ("async def invoke(self, op): return op._replace(value=7)", "whose key and value are text"),
        ("def invoke(self, op): return op", r"TypeError: .*await.*my.py:5\)"),
        ("pass", r"abstract .*invoke.*my.py:4\)"),
    ],
)
async def test_a_mistake_in_a_client_ends_the_load(body, message, read, autojump_clock):
    scenario = read(f"{MINE}{OPEN}\nclass Client(LoadClient):\n  {body}", load=[{"mine": {}}])
    with pytest.raises((UserCodeError, ExceptionGroup)) as caught:
        async with open_loads(scenario.load, None, JournalWriter(None, trio.current_time)):
            await trio.sleep(1)
    assert re.search(f"the load mine failed: .*{message}", str(first_error(caught.value)))


@pytest.mark.slow
def test_a_mistake_in_a_client_is_the_verdict_of_its_run(read):
    source = f"{MINE}{OPEN}\nclass Client(LoadClient):\n  async def invoke(self, op): 1 / 0"
    scenario = read(source, load=[{"mine": {}}], cluster={"controlPlanes": 1, "nodes": 0})
    verdict = run_scenario(scenario, simulate=True).verdict
    assert verdict.result == "error"
    assert re.search(r"the load mine failed: ZeroDivisionError.*my.py:6", verdict.reason)


def test_a_checker_that_exits_is_an_error(read):
    scenario = read("class Mine(Checker):\n  kind = 'mine'\n  def check(self, _): sys.exit(0)")
    journal = Journal([Run(always=False, expect=[{"mine": None}]), End(1.0)])
    check = judge(journal, scenario.extensions).check("mine")
    assert (check.result, check.text[-8:]) == ("error", "my.py:4)")


@pytest.mark.slow
def test_no_pass_while_the_entry_point_of_a_checker_is_broken(monkeypatch):
    monkeypatch.setattr(CHECKERS, "left_out", ["mine:Mine"])
    spec = {"cluster": {"controlPlanes": 1, "nodes": 0}, "steps": []}
    verdict = run_scenario(spec, simulate=True).verdict
    assert verdict.result == verdict.check("mine:Mine").result == "inconclusive"


def test_broken_entry_points_are_left_out_with_a_warning(tmp_path, monkeypatch, capsys):
    (tmp_path / "good_points.py").write_text(
        f"{HEAD}{MINE}{OPEN}\nclass Taken(Mine): kind = 'http'\nnumber = 7"
    )
    (tmp_path / "bad_points.py").write_text("x = 1\n1 / 0")
    (info := tmp_path / "points-1.dist-info").mkdir()
    (info / "METADATA").write_text("Name: points\nVersion: 1\n")
    values = ["good_points:Mine", "good_points:Taken", "good_points:number", "bad_points:X", "no:X"]
    lines = "".join(f"p{index} = {value}\n" for index, value in enumerate(values))
    (info / "entry_points.txt").write_text(f"[k8slite.test]\n{lines}")
    monkeypatch.syspath_prepend(tmp_path)
    table = Table(Workload, "k8slite.test", lambda: [HttpLoad])
    assert (list(table), len(table.left_out)) == (["http", "mine"], 4)
    reasons = ["taken by HttpLoad", "7 is not a subclass", "bad_points.py:2", "No module named"]
    for line, reason in zip(capsys.readouterr().err.splitlines(), reasons, strict=True):
        assert re.match(f"warning: the entry point .* of points .*{reason}", line)


@pytest.mark.long
@pytest.mark.slow
def test_a_file_that_a_plugin_leaves_open_is_flushed_at_the_exit(read, tmp_path):
    read("class Mine(Checker):\n  kind = 'mine'" + CHECK)
    with open(tmp_path / "my.py", "a") as plugin:
        plugin.write("\nLOG = open('log', 'w')\nLOG.write('loaded')")
    command = module_command("k8slite.cli.main", "chaos", "run", "s.json", "--dry-run")
    subprocess.run(command, cwd=tmp_path, check=True)
    assert (tmp_path / "log").read_text() == "loaded"
