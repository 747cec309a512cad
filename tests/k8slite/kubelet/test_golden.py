"""The actions of plan() over the life of a pod, as texts to review: `golden/*.txt`.

Each action succeeds at once. A container's command says when it exits, and with which code.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

import attrs
import pytest

from k8slite.api.meta import Obj
from k8slite.kubelet import plan as plans
from k8slite.kubelet.pods import Observed, find_container
from k8slite.kubelet.runtime.interface import ContainerState
from raftkv.base.backoff import Backoff
from tests.k8slite.kubelet.test_plan import running, sandbox
from tests.k8slite.kubelet.world import container, pod

SIDECAR = container("sidecar", "99", "0", restartPolicy="Always")
RETRY_42 = [{"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}]
CASES = {
    "job_with_sidecar": pod(
        restartPolicy="Never",
        initContainers=[container("first", "2", "0"), SIDECAR, container("last", "2", "0")],
        containers=[container("a", "2", "0"), container("b", "4", "1")],
    ),
    "failed_init": pod(restartPolicy="Never", initContainers=[container("init", "2", "1")]),
    "on_failure": pod(
        restartPolicy="OnFailure", containers=[container("a", "2", "0"), container("b", "5", "1")]
    ),
    "restart_rules": pod(
        containers=[
            container(name, "5", code, restartPolicy="Never", restartPolicyRules=RETRY_42)
            for name, code in (("a", "42"), ("b", "1"))
        ]
    ),
}


def life(given: Obj) -> Iterator[str]:
    sandboxes, containers, exits = [], {}, {}

    def end(ident: str, code: int) -> None:
        ended = {"state": ContainerState.EXITED, "exit_code": code, "finished_at": now}
        containers[ident] = attrs.evolve(containers[ident], **ended)

    for now in range(15):
        for ident, code in exits.pop(now, {}).items():
            end(ident, code)
            yield f"{now:2} s  {ident} exits with {code}\n"
        seen = Observed(tuple(sandboxes), tuple(containers.values()))
        health = plans.Health(started=frozenset(containers))
        made = plans.plan(given, seen, now=now, backoff=Backoff(), failures={}, health=health)
        for action in made.actions:
            yield f"{now:2} s  {action}\n"
            match action:
                case plans.CreateSandbox() | plans.StopSandbox():
                    sandboxes = [sandbox(ready=isinstance(action, plans.CreateSandbox))]
                case plans.StartContainer(name, attempt):
                    seconds, code = map(int, find_container(given, name)["command"])
                    containers[f"{name}{attempt}"] = running(name, attempt)
                    exits.setdefault(now + seconds, {})[f"{name}{attempt}"] = code
                case plans.KillContainer():
                    end(action.id, 143)
                case plans.RemoveContainer():
                    del containers[action.id]


@pytest.mark.parametrize("name", CASES)
def test_golden(name: str, golden: Callable[[str, str], None]) -> None:
    golden(name, "".join(life(CASES[name])))
