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


def run_suite(objects, words, directory):
    """Run one test on `elector.py`, and return the exit code, the test's row and its causes."""
    (directory / "ctl.yaml").write_text(yaml.dump_all(objects))
    program = shlex.quote(str(Path(cases.__file__).with_name("elector.py")))
    build = f"k8slite image build-python elector:1 {program} --name $K8SLITE_CLUSTER"
    flags = ["-f", "ctl.yaml", "--setup", build, "--nodes", "1", "--only", *words.split()]
    # A busy machine must not fail the test for another reason.
    flags += ["--max-failover", "2m", "--report", "out", "-o", "json"]
    command = module_command("k8slite.cli.main", "chaos", "leader", *flags)
    ran = subprocess.run(command, cwd=directory, stdout=subprocess.PIPE)
    (row,) = json.loads(ran.stdout)["tests"]
    return ran.returncode, row, [diagnosis["cause"] for diagnosis in row["diagnoses"]]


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
    code, row, causes = run_suite(cases.objects_of(case, tmp_path), words, tmp_path)
    assert (code, "stopsLate" in causes) == (1, True), row["reason"]
    assert min(row["overlap"], row["noLeader"]) > 0
    with open_browser() as browser:
        browser.open((tmp_path / "out" / row["report"]).as_uri())
        browser.wait_for_text("#failover-list", "controller")
        assert browser.problems == []


@pytest.mark.campaign
@pytest.mark.parametrize(
    ("variant", "rule", "expected"),
    [
        ("keeps-role", "label", ["staleLabel"]),
        ("keeps-role", "file", ["staleReadiness"]),
        ("exits", "label", []),
        ("exits", "file", []),
    ],
)
def test_the_leaders_service_must_drop_a_former_leader(
    variant, rule, expected, tmp_path, monkeypatch
):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    case = cases.Case("ctl", variant, rule, "crash", "realistic")
    *objects, deployment = cases.objects_of(case, tmp_path)
    spec = {"selector": {"app": "ctl"}, "ports": [{"port": 8080}]}
    if rule == "label":
        spec["selector"]["role"] = "leader"
    else:
        (container,) = deployment["spec"]["template"]["spec"]["containers"]
        command = ["sh", "-c", "test -s /truth/role-$HOSTNAME"]
        container["readinessProbe"] = {"exec": {"command": command}, "periodSeconds": 2}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "ctl"}, "spec": spec}
    code, row, causes = run_suite([*objects, deployment, service], "crash", tmp_path)
    assert (code, causes) == (len(expected), expected), row["reason"]
    assert '"leaderService"' in (tmp_path / "out/crash/journal.jsonl").read_text()


@pytest.mark.campaign
@pytest.mark.parametrize(
    ("variant", "test", "expected"),
    [
        ("backs-off", "control-plane", []),
        ("standby-quits", "control-plane", ["standbyQuit"]),
        ("works-at-shutdown", "rollout", ["worksAtShutdown"]),
    ],
)
def test_a_standby_must_compete_and_do_nothing_else(variant, test, expected, tmp_path, monkeypatch):
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    case = cases.Case("ctl", variant, "lease", test, "realistic")
    code, row, causes = run_suite(cases.objects_of(case, tmp_path), test, tmp_path)
    assert (code, causes[:1]) == (len(expected), expected), row["reason"]
    assert row["noWork"] > 0
