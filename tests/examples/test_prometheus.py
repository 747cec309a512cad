"""The scenario in examples/prometheus passes with its alert rules, and fails with wrong ones."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from k8slite.lab.scenario.files import read_scenarios
from raftkv.base.python import module_command
from tests.ordinary import as_user, make_home

EXAMPLE = Path(__file__).parents[2] / "examples/prometheus"
QUERIES = (
    'sum(leader_election_master_status{name="kube-controller-manager"})==1',
    "count(count(rest_client_requests_total)by(job))==3",
    'grpc_server_handled_total{grpc_code="Unavailable"}>0',
    "etcd_network_peer_sent_failures_total>0",
    "kubeproxy_sync_proxy_rules_last_timestamp_seconds>time()-600",
    "coredns_dns_responses_total",
)
"""Checks of the metrics that the example's rules do not use."""


def real(test):
    tools = map(pytest.mark.tool, ("prometheus", "kubectl", "runc", "iptables-restore"))
    for mark in (pytest.mark.slow, pytest.mark.long, pytest.mark.root, *tools):
        test = mark(test)
    return test


@pytest.fixture
def home():
    path = make_home()
    shutil.copytree(EXAMPLE, path / "example")
    yield path
    shutil.rmtree(path)


def run(home, *flags, prefix=()):
    """Run the copy of the scenario, and return its exit code and the reason for it."""
    words = ("chaos", "run", "example/scenario.yaml", "-o", "json", *flags)
    ran = subprocess.run(
        [*prefix, *module_command("k8slite.cli.main", *words)],
        cwd=home,
        env={**os.environ, "HOME": str(home), "K8SLITE_HOME": str(home / "clusters")},
        capture_output=True,
        text=True,
        timeout=900,
    )
    assert ran.stdout, ran.stderr
    return ran.returncode, json.loads(ran.stdout)["reason"]


def test_the_scenario_is_valid_and_waits_for_every_alert():
    assert read_scenarios(EXAMPLE / "scenario.yaml")
    (group,) = yaml.safe_load((EXAMPLE / "rules.yaml").read_text())["groups"]
    for rule in group["rules"]:
        assert f"contains: {rule['alert']}}}" in (EXAMPLE / "scenario.yaml").read_text()


@real
@pytest.mark.parametrize(
    ("rootless", "kind"),
    [(False, "--fast"), pytest.param(True, "--realistic", marks=pytest.mark.campaign)],
)
def test_each_alert_fires_and_clears(home, rootless, kind):
    asked = {"service": "prometheus", "contains": "value"}
    conditions = [{"http": {**asked, "path": f"/api/v1/query?query={each}"}} for each in QUERIES]
    conditions.append({"command": {"run": "kubectl top pod -n kube-system", "contains": "etcd"}})
    with (home / "example/scenario.yaml").open("a") as steps:
        steps.writelines(f"  - wait: {json.dumps({'until': each})}\n" for each in conditions)
    code, reason = run(home, kind, prefix=as_user() if rootless else ())
    assert code == 0, reason


@real
@pytest.mark.campaign
@pytest.mark.parametrize(
    ("right", "wrong", "step"),
    [
        ("changes_seen_total", "changes_total", "StoreLeaderChanged fires"),
        ('"etcd"} == 0', '"etcd"} == bool 0', "no alert fires"),
        ('"etcd"}) / 2', '"etcd"}) - 1', "StoreQuorumLost is silent"),
    ],
    ids=["never", "always", "too-early"],
)
def test_a_wrong_rule_fails_the_scenario(home, right, wrong, step):
    rules = (EXAMPLE / "rules.yaml").read_text()
    (home / "example/wrong.yaml").write_text(rules.replace(right, wrong))
    code, reason = run(home, "--set", "rules=wrong.yaml", "--set", "timeout=20s")
    assert step in reason
    assert code == (3 if "the machine was too busy" in reason else 1), reason
