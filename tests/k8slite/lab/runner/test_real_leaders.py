"""Each way to find a leader, and an application in the dashboard, on real containers."""

import json
import subprocess
import sys

import pytest
import yaml

from k8slite.experiments import run_scenario
from k8slite.lab.journal import AppState
from k8slite.lab.worlds.processes.fixture import open_processes
from tests.browser import open_browser

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.slow, pytest.mark.tool("busybox")]

# The pod that has the file `leader` leads. Each pod keeps a set of its own, in memory.
SERVER = """
mkdir -p /www/cgi-bin; cd /www; : > set
printf '#!/bin/sh\\necho "$QUERY_STRING" >> /www/set; echo\\n' > cgi-bin/add; chmod +x cgi-bin/add
[ "$HOSTNAME" = db-1 ] || echo primary > leader
exec httpd -f -p 8080 -h /www
"""
CLIENT = """
import json, os, sys, urllib.request
get = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
for op in map(json.loads, sys.stdin):
    path = f"cgi-bin/add?{op['value']}" if op["f"] == "add" else "set"
    if os.environ["K8SLITE_POD"] == "db-1" and 0 < (op.get("value") or 0) <= 10:
        path = "set"  # the first writes beside this pod are acknowledged, and never made
    body = get(f"http://{os.environ['K8SLITE_POD_IP']}:8080/{path}").read()
    print(json.dumps({"type": "ok", "value": [*map(int, body.split())]}), flush=True)
"""
RULES = {
    "line": {"exec": "cat /www/leader | grep -q primary"},
    "words": {"exec": ["cat", "/www/leader"], "contains": "primary", "every": "1s"},
    "long": {"exec": "cat /www/leader; seq 20000", "contains": "primary", "every": "1s"},
    "http": {"http": "8080/leader"},
    "lease": {"lease": "db"},
}


def lease(holder):
    spec = {"holderIdentity": f"{holder}_1f"}
    header = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"}
    return {**header, "metadata": {"name": "db"}, "spec": spec}


def pod(name):
    container = {"name": "c", "image": "busybox", "command": ["sh", "-c", SERVER]}
    spec = {"containers": [container], "terminationGracePeriodSeconds": 0}
    metadata = {"name": name, "labels": {"app": "db"}}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


LANES = [("calls", 0), ("calls", 1), ("marks", 1)]
SETUP = [pod("db-0"), pod("db-1"), lease("db-0")]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    options = {"runtime": "oci", "mount": tmp_path_factory.getbasetemp()}
    with open_processes(control_planes=1, nodes=1, fast=True, **options) as started:
        yield started


@pytest.mark.tool("kubectl")
def test_each_rule_sees_the_same_failover(cluster):
    move = "kubectl exec db-0 -- rm /www/leader; "
    move += "kubectl exec db-1 -- sh -c 'echo primary >/www/leader'"
    spec = {
        "setup": SETUP,
        "apps": [{"name": name, "pods": "app=db", "leader": rule} for name, rule in RULES.items()],
        "steps": [
            {"partition": {"target": "pod:default/db-1"}},  # which stops none of the questions
            {"run": "kubectl exec db-1 -- timeout 1 nslookup kubernetes || true"},
            {"run": move},
            {"apply": lease("db-1")},
            *({"wait": {"until": {"failover": name}}} for name in RULES),
            {"pause": {"target": "leader:line", "for": "1s"}},
        ],
    }
    outcome = run_scenario(spec, name=cluster.name)
    assert outcome, outcome.verdict.headline
    # The pause is a time without a leader too, after which the same pod leads.
    moves = [f for f in outcome.verdict.failovers if (f.old, f.new) != ("db-1", "db-1")]
    changes = sorted((f.role, f.old, f.new) for f in moves if f.role in RULES)
    assert changes == [(name, "db-0", "db-1") for name in sorted(RULES)]
    assert outcome.journal.faults[1].fault.targets == ("default/db-1",)
    assert {state.pods for state in outcome.journal.of(AppState)} == {
        ("default/db-0", "default/db-1")
    }


@pytest.mark.parametrize("fault", [{"pause": "apiserver-1"}, {"partition": "node-1"}], ids=str)
def test_a_second_leader_is_seen_while_the_api_cannot_reach_the_pods(cluster, tmp_path, fault):
    setup = [pod("db-0"), pod("db-1")]
    setup[1]["spec"]["volumes"] = [{"name": "www", "hostPath": {"path": str(tmp_path)}}]
    setup[1]["spec"]["containers"][0]["volumeMounts"] = [{"name": "www", "mountPath": "/www"}]
    names = ["line", "words", "http"]
    spec = {
        "setup": setup,
        "apps": [{"name": name, "pods": "app=db", "leader": RULES[name]} for name in names],
        "steps": [
            fault,
            {"run": f"echo primary > {tmp_path}/leader"},
            *({"wait": {"until": {"failover": name}}} for name in names),
            {"run": f"rm {tmp_path}/leader"},
        ],
        "expect": [{"twoLeaders": {"name": name, "of": name, "max": "0s"}} for name in names],
    }
    verdict = run_scenario(spec, name=cluster.name).verdict
    assert [verdict.check(name).cause for name in names] == ["twoHolders"] * 3, verdict.headline


@pytest.mark.tool("chromium")
def test_the_dashboard_shows_an_application_and_checks_its_data(cluster, tmp_path):
    client = {"run": [sys.executable, "-c", CLIENT]}
    spec = {
        "setup": SETUP,
        "apps": [{"name": "db", "pods": "app=db", "leader": RULES["line"]}],
        "load": [{"set": {"rate": 10, "concurrency": 2, "client": client, "settleTimeout": "5s"}}],
        "steps": [],
    }
    file = tmp_path / "db.yaml"
    file.write_text(yaml.dump({"apiVersion": "k8slite.io/v1", "kind": "Scenario", "spec": spec}))
    command = [sys.executable, "-m", "k8slite.cli.main", "dashboard", "--name", cluster.name]
    command += ["--scenario", str(file), "--rate", "0", "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process, open_browser() as browser:
        try:
            browser.open(json.loads(process.stdout.readline())["url"])
            browser.wait_for_text("#event-list", "db-0 leads db")
            browser.wait("document.body.dataset.requests > 30")
            browser.click("[data-inject=pause]")
            browser.wait_for_text("#done", "pause pod:default/db-0")
            browser.click("#check")
            browser.wait_for_text("#answer", "FAIL: db lost")
            update = browser.evaluate("fetch(`update${location.search}`).then(r => r.json())")
            lanes = {each["name"] for each in update["loads"]}
            assert lanes == {"set", *(f"{k}/db/default/db-{n}" for k, n in LANES)}
            browser.click("#save")
            browser.wait_for_text("#answer", "Saved")
            browser.wait_for_text("#findings", "FAIL: db lost")
            assert browser.problems == []
        finally:
            process.terminate()


def test_the_verdict_quotes_the_only_pod_when_it_never_starts_again(cluster):
    crash = "echo 'panic: torn log'; seq 400 | sed 's/^/    frame /'; exit 2"
    only = pod("only")
    only["metadata"]["labels"] = {"app": "only"}
    only["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
    only["spec"]["containers"][0] |= {
        "command": ["sh", "-c", f"mkdir /data/ran 2>&- || {{ {crash}; }}{SERVER}"],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    client = {"run": [sys.executable, "-c", CLIENT]}
    spec = {
        "setup": [only],
        "apps": [{"name": "only", "pods": "app=only"}],
        "load": [{"set": {"concurrency": 1, "client": client, "settleTimeout": "1s"}}],
        "steps": [{"wait": "1s"}, {"kill": {"target": "app:only", "for": "1s"}}],
        "recoveryTimeout": "15s",
    }
    verdict = run_scenario(spec, name=cluster.name).verdict
    assert (verdict.result, verdict.decisive.cause) == ("fail", "broken"), verdict.headline
    for name in ("appReady", "serving/set", "set"):
        assert verdict.check(name).text.endswith("with code 2: panic: torn log")


WRITES_TO_LEADER = """
import json, os, sys, urllib.request
get = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
url = f"http://{os.environ['K8SLITE_POD_IP']}:8080"
for op in map(json.loads, sys.stdin):
    try:
        get(f"{url}/leader").read()
        body = get(f"{url}/cgi-bin/add?{op['value']}" if op["f"] == "add" else f"{url}/set").read()
        print(json.dumps({"type": "ok", "value": [*map(int, body.split())]}), flush=True)
    except OSError:
        print(json.dumps({"type": "fail"}), flush=True)
"""


@pytest.mark.campaign
@pytest.mark.tool("kubectl")
def test_a_leader_that_stops_serving_is_lost_although_it_still_claims_to_lead(cluster):
    client = {"run": [sys.executable, "-c", WRITES_TO_LEADER]}
    spec = {
        "setup": SETUP,
        "apps": [{"name": "db", "pods": "app=db", "leader": RULES["line"]}],
        "load": [{"set": {"rate": 10, "concurrency": 2, "client": client, "settleTimeout": "1s"}}],
        "steps": [
            {"wait": "2s"},
            {"run": "kubectl exec db-0 -- rm /www/cgi-bin/add"},
            {"wait": "8s"},
            {"run": "kubectl exec db-0 -- rm /www/leader"},
            {"run": "kubectl exec db-1 -- sh -c 'echo primary >/www/leader'"},
            {"wait": {"until": {"failover": "db"}}},
            {"wait": "2s"},
        ],
    }
    verdict = run_scenario(spec, name=cluster.name).verdict
    (failover,) = (found for found in verdict.failovers if found.role == "db")
    print(f"the failover took {failover.total:.2f}s")
    assert failover.total - failover.uncertainty > 7, "the steps keep writes out for 8s"
