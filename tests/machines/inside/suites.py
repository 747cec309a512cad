"""A service test and a leader test, whose observations depend on the kernel."""

import json
from pathlib import Path

import yaml

from k8slite.lab.journal import read_journal
from k8slite.lab.journal.service_records import REROUTED
from tests.accuracy import cases
from tests.machines.inside.shell import SMALL, sh

WEB = """
export KUBECONFIG=$K8SLITE_HOME/local/kubeconfig
kubectl create deployment web --image busybox -- sh -c 'trap exit TERM; httpd -f -h /etc & wait'
kubectl expose deployment web --port 80
k8slite chaos service web --name local --path /hostname --only rollout --report out -o json >result
"""


def causes_in(path):
    (row,) = json.loads(path.read_text())["tests"]
    print(f"\n{row['name']}: {row['result']}: {row['reason']}")
    return [diagnosis["cause"] for diagnosis in row["diagnoses"]]


def test_ipvs_tells_which_pod_got_each_request(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("K8SLITE_HOME", str(tmp_path / "home"))
    sh(f"trap 'k8slite down' EXIT; k8slite up {SMALL} --proxy ipvs; {WEB}", code=1)
    assert "terminatingPod" in causes_in(tmp_path / "result")
    with (tmp_path / "out/rollout/journal.jsonl").open("rb") as file:
        ops = read_journal(file).ops["http"]
    assert [op for op in ops if op.pod is None] == []
    assert REROUTED in {op.error for op in ops}  # a refused connection would be luck


def test_a_former_leader_is_seen_to_work(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    case = cases.Case("ctl", "keeps-working", "lease", "partition", "realistic")
    Path("ctl.yaml").write_text(yaml.dump_all(cases.scenario_of(case, tmp_path)["setup"]))
    program = Path(cases.__file__).with_name("elector.py")
    build = f"k8slite image build-python elector:1 {program} --name $K8SLITE_CLUSTER"
    flags = "--nodes 1 --only partition --max-failover 2m -o json"
    sh(f"k8slite chaos leader ctl -f ctl.yaml --setup '{build}' {flags} >result", code=1)
    assert "stopsLate" in causes_in(tmp_path / "result")
