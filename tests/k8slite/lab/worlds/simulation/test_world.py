"""`k8slite chaos run --simulate`: what is refused, what a seed decides, and `--seeds`."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from k8slite.cli.command import main
from k8slite.grammar.fields import Invalid
from k8slite.kubelet.kubelet import Kubelet
from k8slite.lab.experiments.experiment import run_scenario
from k8slite.lab.experiments.simulating import in_parallel
from k8slite.lab.scenario.files import read_scenario
from k8slite.lab.scenario.format import scenario_from, yaml_of
from k8slite.lab.worlds.simulation.limits import check
from tests.k8slite.lab.worlds.simulation import campaign

HEADER = {"apiVersion": "k8slite.io/v1", "kind": "Scenario", "metadata": {"name": "mine"}}
K8SLITE = Path(sys.executable).with_name("k8slite")
SMALL = {"controlPlanes": 1, "nodes": 1, "fast": True}
WEB = campaign.WEB
MESH = {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": "NetworkChaos", "metadata": {"name": "x"}}
LOSS = {"action": "loss", "mode": "all", "selector": {}, "loss": {"loss": "5", "correlation": "9"}}


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"steps": [{"parallel": [{"run": "true"}]}]}, r"steps\[0\].parallel\[0\]: a command"),
        ({"setup": [{"run": "true"}]}, r"setup\[0\]: a command"),
        ({"load": [{"command": "true"}]}, r"load\[0\]: a command"),
        ({"expect": [{"command": "true"}]}, r"expect\[0\]: a command"),
        ({"steps": [{"wait": {"until": {"command": "true"}}}]}, "a command"),
        ({"expect": [{"http": {"url": "http://example.test"}}]}, "no URL"),
        ({"expect": [{"http": {"service": "web", "contains": "x"}}]}, "run no programs"),
        (
            {"cluster": {"nodes": 0, "fast": True}, "load": [{"http": "web"}]},
            "no Service can answer",
        ),
        ({"load": [{"http": {"service": "web", "protocol": "https"}}]}, "not HTTPS: .*--simulate"),
        ({"load": [{"http": {"service": "web", "protocol": "grpc"}}]}, "not gRPC"),
        ({"load": [{"http": {"service": "web", "via": "proxy"}}]}, "cannot forward"),
        ({"cluster": {"nodes": 1000, "fast": True}}, "cluster.nodes: .* at most"),
        ({"steps": [{"fail-dns": WEB}]}, "no DNS queries"),
        ({"steps": [{"fill": "node-any"}]}, "no disk"),
        ({"steps": [{"kill": "lease:default/mine"}]}, "nothing holds"),
        ({"steps": [{"partition": {"target": WEB, "peers": "pod:db"}}]}, "no traffic"),
        ({"steps": [{**MESH, "spec": LOSS}]}, "has no correlation"),
        ({"cluster": SMALL, "steps": [{"lose-disk": "raft-1"}]}, "at least three"),
        ({"steps": [{"kill": "raftkv-4"}]}, "there is no target"),
        ({"steps": [{"partition": {"shape": "ring"}}]}, "at least 4"),
    ],
)
def test_what_cannot_be_simulated_is_refused_before_the_start(spec, message):
    scenario = scenario_from({**HEADER, "spec": {"steps": [{"wait": "1s"}], **spec}})
    with pytest.raises(Invalid, match=message):
        check(scenario)


@pytest.mark.long
def test_random_scenarios_can_be_simulated_and_survive_their_file():
    for seed in range(30):
        scenario = campaign.draw(seed)
        check(scenario)
        assert scenario_from(yaml.safe_load(yaml_of(scenario))) == scenario


@pytest.mark.long
@pytest.mark.campaign
@pytest.mark.slow
def test_random_scenarios_pass():
    verdicts = list(in_parallel(campaign.verdict_of, range(2)))
    assert [each.reason for each in verdicts if each.result != "pass"] == []


@pytest.mark.long
@pytest.mark.slow
def test_a_seed_gives_the_same_journal_in_every_process(tmp_path):
    steps = [
        {"delay": {"target": f"{WEB}:1", "by": "50ms", "jitter": "20ms", "for": "1s"}},
        {"power-loss": {"target": "control-plane-any", "for": "500ms"}},
    ]
    load = [{"api": {"rate": 10}}, {"http": {"service": "web", "rate": 10}}]
    spec = {
        "cluster": {"nodes": 1, "fast": True},
        "setup": campaign.web(),
        "load": load,
        "steps": steps,
    }
    file = tmp_path / "mine.yaml"
    file.write_text(yaml.safe_dump({**HEADER, "spec": spec}))
    command = [K8SLITE, "chaos", "run", file, "--simulate", "--seed", "3"]
    environment = {**os.environ, "PYTHONHASHSEED": "12345", "TZ": "Asia/Tokyo"}
    with subprocess.Popen([*command, "--report", tmp_path / "a"], env=environment) as other:
        assert run_scenario(file, simulate=True, seed=3, report=tmp_path / "b")
    assert other.returncode == 0
    first, second = ((tmp_path / each / "journal.jsonl").read_bytes() for each in "ab")
    assert first.splitlines() == second.splitlines()


@pytest.mark.slow
def test_a_crash_of_a_component_fails_the_run(monkeypatch):
    def on_pod(*_):
        raise KeyError("planted")

    monkeypatch.setattr(Kubelet, "on_pod", on_pod)
    steps = [{"apply": campaign.web()[0]}, {"wait": "1s"}]
    spec = {"cluster": SMALL, "steps": steps, "recoveryTimeout": "1s"}
    outcome = run_scenario(spec, simulate=True)
    assert outcome.verdict.check("no crash").text == "kubelet-1 ended with KeyError: 'planted'"
    assert outcome.verdict.result == "fail"


@pytest.mark.long
@pytest.mark.slow
def test_a_failing_seed_is_shrunk_to_a_file_that_fails_again(tmp_path, capsys):
    steps = [
        {"skew": {"target": "scheduler-1", "by": "1s", "for": "100ms"}},
        {"pause": {"target": "raft-leader", "for": "900ms"}},
    ]
    spec = {"cluster": {**SMALL, "nodes": 0}, "load": [{"api": {"rate": 10}}], "steps": steps}
    spec["expect"] = [{"writeGap": {"max": "500ms"}}]
    file = tmp_path / "mine.yaml"
    file.write_text(yaml.safe_dump({**HEADER, "spec": spec}))
    flags = ["--simulate", "--seeds", "4:6", "--report", str(tmp_path), "-o", "json"]
    assert main(["chaos", "run", str(file), *flags]) == 1
    printed = json.loads(capsys.readouterr().out)
    assert [(each["seed"], each["result"]) for each in printed["seeds"]] == [
        (4, "fail"),
        (5, "fail"),
    ]
    assert printed["shrunk"]["faults"] == ["pause raft-leader for 900ms"]
    assert (tmp_path / "junit.xml").read_text().count("<testsuite ") == 2
    again = run_scenario(read_scenario(printed["shrunk"]["file"]), simulate=True)
    assert (again.verdict.seed, again.verdict.reason) == (4, printed["shrunk"]["reason"])
