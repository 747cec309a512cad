"""The explorer with operators that have webhooks or fixed ports."""

import sys
from pathlib import Path

import pytest

from k8slite.lab.kits.operator.explorer import campaign, learning
from k8slite.lab.kits.operator.explorer.exploring import Options, explore
from k8slite.lab.kits.operator.explorer.findings import NEEDS_WEBHOOK
from k8slite.lab.kits.operator.explorer.subject import OperatorSpec
from k8slite.lab.worlds.fixtures.isolation.namespaces import why_no_namespaces
from tests.campaign.operators.cases import HERE, PLANTED, PYTHON

pytestmark = [
    pytest.mark.long,
    pytest.mark.tool("kubectl"),
    pytest.mark.skipif(bool(why_no_namespaces()), reason="needs user namespaces"),
]

EXAMPLE = Path(__file__).parents[5] / "examples" / "webhooks"
BINDS = (
    f'{sys.executable} -c \'import os, socket, sys; held = socket.create_server(("", 28081)); '
    "held.set_inheritable(True); os.execvp(sys.argv[1], sys.argv[1:])'"
)


def run(*only, **spec):
    said = []
    spec = OperatorSpec(**{"settle": 0.3, **spec})
    return explore(spec, Options(only=only, jobs=6, say=said.append)), "\n".join(said)


def example(*only, **spec):
    files = {"setup": ("config/default",), "workload": ("config/samples",)}
    return run(*only, **{"run": "python manager.py", "directory": str(EXAMPLE), **files, **spec})


def with_fixed_port():
    command = f"{BINDS} {PLANTED['blind-overwrite'].corrected}"
    files = {"setup": ("crd.yaml",), "workload": ("create.yaml",)}
    return run("restart", run=command, directory=str(HERE), **files)


def with_leader_election():
    files = {"setup": ("crd.yaml", "webhook.yaml"), "workload": ("create.yaml",)}
    return run("zombie-leader", run=f"{PYTHON} with_webhook.py", directory=str(HERE), **files)


def test_the_example_passes_with_its_own_rights():
    account = "greetings-system/greetings-manager"
    found, said = example("crash-after-write", "absence", service_account=account)
    found.check()
    assert "its own namespaces" in said
    assert "run 3: " in said.partition("\nrunning ")[0], "learning shows its progress"
    assert {(each.plan.perturbation, each.result, each.reason) for each in found.outcomes} == {
        ("crash-after-write", "pass", ""),
        ("absence", "pass", ""),
        ("absence", "skipped", NEEDS_WEBHOOK),
    }


@pytest.mark.campaign
def test_a_second_replica_takes_over_the_webhooks_of_a_frozen_leader():
    found, _ = with_leader_election()
    found.check()
    assert {each.result for each in found.outcomes} == {"pass"}


@pytest.mark.campaign
def test_a_fixed_port_is_noticed():
    found, said = with_fixed_port()
    found.check()
    assert "needs a fixed port, so each of its processes gets its own namespaces" in said
    assert "one plan runs at a time" not in said


@pytest.mark.campaign
def test_without_namespaces_plans_take_turns(monkeypatch):
    monkeypatch.setattr(campaign, "why_no_namespaces", lambda: "they are forbidden")
    found, said = with_fixed_port()
    found.check()
    assert "needs a fixed port, and they are forbidden, so one plan runs at a time" in said


@pytest.mark.campaign
def test_an_operator_that_does_not_serve_its_webhooks_is_told_so(monkeypatch):
    monkeypatch.setattr(learning, "WEBHOOK_SECONDS", 1.0)
    found, _ = example(run="python -c 'import manager; manager.serve = int; manager.main()'")
    assert found.verdict.exit_code == 3
    assert "does not listen on port 9443" in found.verdict.decisive.text
