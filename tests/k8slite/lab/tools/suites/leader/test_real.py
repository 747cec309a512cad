"""`k8slite chaos leader` on real containers, with a controller whose bug is known."""

import json
import shlex
import subprocess
from pathlib import Path

import pytest
import yaml

from raftkv.base.python import module_command
from tests.accuracy import cases
from tests.browser import open_browser

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.slow, pytest.mark.tool("runc")]
UPSTREAM = [pytest.mark.tool("kube-apiserver"), pytest.mark.tool("etcd")]


@pytest.mark.tool("chromium")
@pytest.mark.parametrize(
    "words",
    [
        "renewal",
        pytest.param("partition", marks=pytest.mark.campaign),
        pytest.param("renewal --upstream", marks=[pytest.mark.campaign, *UPSTREAM]),
    ],
)
def test_a_former_leader_that_works_on_fails_with_its_cause(words, tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    case = cases.Case("ctl", "keeps-working", "lease", "partition", "realistic")
    (tmp_path / "ctl.yaml").write_text(yaml.dump_all(cases.scenario_of(case, tmp_path)["setup"]))
    program = shlex.quote(str(Path(cases.__file__).with_name("elector.py")))
    build = f"k8slite image build-python elector:1 {program} --name $K8SLITE_CLUSTER"
    flags = ["-f", "ctl.yaml", "--setup", build, "--nodes", "1", "--only", *words.split()]
    # A busy machine must not fail the test for another reason.
    flags += ["--max-failover", "2m", "--report", "out", "-o", "json"]
    command = module_command("k8slite.cli.main", "chaos", "leader", *flags)
    ran = subprocess.run(command, cwd=tmp_path, stdout=subprocess.PIPE)
    (row,) = json.loads(ran.stdout)["tests"]
    causes = [diagnosis["cause"] for diagnosis in row["diagnoses"]]
    assert (ran.returncode, "stopsLate" in causes) == (1, True), row["reason"]
    assert min(row["overlap"], row["noLeader"]) > 0
    with open_browser() as browser:
        browser.open((tmp_path / "out" / row["report"]).as_uri())
        browser.wait_for_text("#failover-list", "controller")
        assert browser.problems == []
