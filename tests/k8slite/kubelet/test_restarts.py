"""Restarts of single containers by their own rules, and of all containers of a pod."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from trio.testing import MockClock

from k8slite.api.helpers.restarts import should_restart
from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj
from k8slite.kubelet.plan import Health, KillContainer, Plan, StartContainer, plan
from k8slite.kubelet.pods import Observed
from k8slite.kubelet.restarts import RESTARTING_ALL, JointRestarts
from k8slite.kubelet.runtime.fake import Life
from raftkv.base.backoff import Backoff
from tests.k8slite.kubelet.test_plan import exited, running, sandbox
from tests.k8slite.kubelet.world import KubeletApi, container, open_fake_node, pod


def rule(action: str, operator: str, *codes: int) -> Obj:
    return {"action": action, "exitCodes": {"operator": operator, "values": [*codes]}}


@pytest.mark.parametrize(
    ("of_pod", "fields", "code", "again"),
    [
        ("Always", {}, 0, True),
        ("OnFailure", {}, 0, False),
        ("OnFailure", {}, 1, True),
        ("Always", {"restartPolicy": "Never"}, 1, False),
        ("Never", {"restartPolicy": "OnFailure"}, 1, True),
        ("Never", {"restartPolicyRules": [rule("Restart", "In", 3, 42)]}, 42, True),
        ("Never", {"restartPolicyRules": [rule("Restart", "In", 3, 42)]}, 1, False),
        ("Never", {"restartPolicyRules": [rule("Restart", "NotIn", 42)]}, 42, False),
        ("Never", {"restartPolicyRules": [rule("Restart", "NotIn", 42)]}, 1, True),
    ],
)
def test_rules_come_first_then_the_own_policy(
    of_pod: str, fields: dict[str, Any], code: int, again: bool
) -> None:
    assert should_restart({"restartPolicy": of_pod}, container(**fields), code) is again


ALL_AT_42 = [rule("RestartAllContainers", "In", 42)]
MADE = pod(
    initContainers=[container("i")],
    containers=[container("a", restartPolicyRules=ALL_AT_42), container("b")],
    restartPolicy="Never",
)


def planned(since: float, *statuses: Any) -> Plan:
    observed = Observed((sandbox(),), statuses)
    return plan(
        MADE,
        observed,
        now=1000.0,
        backoff=Backoff(10.0, 300.0),
        failures={},
        health=Health(),
        since=since,
    )


def test_a_new_life_ends_what_runs_and_begins_with_the_first() -> None:
    old = (exited("i", code=0), exited("a", code=42))
    ending = planned(999.0, *old, running("b"))
    assert [type(action) for action in ending.actions] == [KillContainer]
    assert isinstance(ending.actions[0], KillContainer)
    assert not ending.actions[0].polite
    assert {why.reason for why in ending.waiting.values()} == {RESTARTING_ALL}
    assert planned(999.0, *old, exited("b", code=137)).actions == (StartContainer("i", 1),)
    assert planned(0.0, *old, exited("b", code=0)).actions != (StartContainer("i", 1),)


def test_lives_are_remembered(tmp_path: Path) -> None:
    ended = Observed((sandbox(),), (exited("a", code=42), running("b")))
    lives = JointRestarts(tmp_path / "lives.json")
    assert lives.since(MADE, Observed((sandbox(),), (running("a"),)), 5.0) == 0.0
    assert lives.since(MADE, ended, 6.0) == 6.0
    assert lives.since(MADE, ended, 7.0) == 6.0
    assert JointRestarts(tmp_path / "lives.json").since(MADE, ended, 8.0) == 6.0
    again = Observed((sandbox(),), (exited("a", code=42), exited("a", 1, code=42)))
    assert lives.since(MADE, again, 9.0) == 9.0


async def test_nobody_is_told_of_the_moment_between_two_runs(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A container that the kubelet stops for a restart is never reported as terminated."""
    shown: list[Obj] = []
    patch = KubeletApi.patch

    async def noted(self: KubeletApi, *args: Any, **more: Any) -> Obj:
        answer = await patch(self, *args, **more)
        shown.extend((answer.get("status") or {}).get("containerStatuses") or ())
        return answer

    monkeypatch.setattr(KubeletApi, "patch", noted)
    probe = {"httpGet": {"port": 80}, "periodSeconds": 1, "failureThreshold": 1}
    async with open_fake_node({"c": Life(start_seconds=1, ready_seconds=1e9)}) as (node, _):
        node.api.add(PODS, pod(containers=[container(startupProbe=probe)]))
        await node.until(lambda: node.status()["containerStatuses"][0]["restartCount"] == 2)
    assert {state for status in shown for state in status["state"]} == {"waiting", "running"}
