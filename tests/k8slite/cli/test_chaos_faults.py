"""What the fault commands ask of a supervisor, and what they print of its answers."""

from types import SimpleNamespace

import pytest

from k8slite.cli import chaos_faults, command
from k8slite.lab.faults.injection import Injection
from k8slite.lab.faults.vocabulary import parse_step

ENTRY = {"host": "node-1", "others": [], "loss": 1.0, "delay": 0.0, "disk_full": False}
KILLED = {"done": [{"component": "raftkv-2", "pid": 7}], "seconds": 8}


@pytest.fixture
def supervisor(monkeypatch, tmp_path):
    fake = SimpleNamespace(requests=[], answers=[])

    def ask(name, request):
        fake.requests.append(request)
        return fake.answers.pop(0)

    monkeypatch.setattr(chaos_faults, "ask", ask)
    monkeypatch.setattr(chaos_faults, "running", lambda name: SimpleNamespace(socket=tmp_path))
    return fake


@pytest.mark.parametrize(
    ("line", "asked", "answer", "printed"),
    [
        (
            "kill raft-leader --for 8 --no-wait",
            {"op": "inject", "fault": {"kill": {"target": "raft-leader", "for": "8s"}}},
            KILLED,
            "raftkv-2 (pid 7) is killed; it restarts after 8 s\n",
        ),
        (
            "partition node-1",
            {"op": "inject", "fault": {"partition": {"target": "node-1"}}},
            {"done": [ENTRY], "seconds": None, "notes": []},
            "node-1 is cut off from all others\nThis lasts until `k8slite chaos heal`.\n",
        ),
        (
            "heal",
            {"op": "heal", "targets": []},
            {"done": [ENTRY]},
            "healed: node-1 is cut off from all others\n",
        ),
    ],
)
def test_a_command_sends_its_request_and_prints_the_answer(
    supervisor, capsys, line, asked, answer, printed
):
    injection = Injection(id=1, fault=parse_step(asked.get("fault", {"kill": "node-1"})), seconds=8)
    supervisor.answers = [{**answer, "injection": injection.to_json()}]
    assert command.main(["chaos", *line.split()]) == 0
    assert supervisor.requests[0].items() >= asked.items()
    assert capsys.readouterr().out == printed


def test_a_kill_names_the_successor_unless_told_not_to_wait(supervisor, capsys):
    injection = Injection(id=1, fault=parse_step({"kill": "raftkv-2"}), seconds=8)
    killed = {**KILLED, "injection": injection.to_json(), "faults": []}
    takeover = {"role": "raft-leader", "from": "raftkv-2", "to": "raftkv-3", "term": 4}
    supervisor.answers = [dict(killed), {"takeovers": [{**takeover, "seconds": 0.1524}]}, killed]
    assert command.main(["chaos", "kill", "raftkv-2"]) == 0
    assert "raftkv-3 took over as raft-leader after 152 ms (term 4)" in capsys.readouterr().out
    assert command.main(["chaos", "kill", "raftkv-2", "--no-wait"]) == 0
    assert [each["op"] for each in supervisor.requests] == ["inject", "takeovers", "inject"]


@pytest.mark.parametrize(
    ("line", "code", "words"),
    [
        ("drop node-1 --percent 0", 2, "--percent 0: must be above 0 and at most 100"),
        ("delay node-1 --by inf", 2, "--by inf: must be a duration"),
        ("bandwidth node-1 --rate fast", 2, "--rate fast: must be a rate such as 1mbit"),
        ("partition", 2, "needs a target, groups or a shape"),
        ("partition node-1 --group node-2 --group node-3", 2, "--group: cannot be combined"),
    ],
)
def test_a_mistake_is_refused_before_anything_is_asked(supervisor, capsys, line, code, words):
    assert command.main(["chaos", *line.split()]) == code
    assert words in capsys.readouterr().err
    assert supervisor.requests == []


@pytest.mark.parametrize("action", ["kill", "resume", "heal"])
@pytest.mark.parametrize(
    ("target", "guess"), [("raft-laeder", " (did you mean 'raft-leader'?)"), ("xyz", "")]
)
def test_an_unknown_target_is_refused_with_those_of_the_cluster(
    supervisor, capsys, action, target, guess
):
    rows = {"raftkv-1": ("raftkv", ""), "kubelet-2": ("kubelet", "node-2")}
    rows = {name: {"role": role, "node": node} for name, (role, node) in rows.items()}
    supervisor.answers = [{"components": rows}]
    assert command.main(["chaos", action, target]) == 1
    assert capsys.readouterr().err == (
        f"error: there is no target '{target}'{guess}; "
        "there are raft-leader, raftkv-1, kubelet-2, control-plane-1, node-2\n"
    )
