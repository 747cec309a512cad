"""Leaders paused by SIGSTOP in the middle of their work, and resumed after another took over."""

from __future__ import annotations

import json
import random
import time
from pathlib import Path
from typing import Any

import pytest

from tests.k8slite.cluster.real import Cluster, cluster
from tests.k8slite.testing.acts import ROLES, Act, Acts
from tests.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.machine, pytest.mark.slow]

POLICY = """\
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules: [{level: RequestResponse, verbs: [create, update, patch, delete]}]
"""
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


def web(replicas: int) -> dict[str, Any]:
    labels = {"app": "web"}
    container = {"name": "c", "image": "web"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return {"metadata": {"name": "web"}, "spec": spec}


def scale(made: Cluster, replicas: int) -> None:
    body = {**web(replicas), "apiVersion": "apps/v1", "kind": "Deployment"}
    made.get(f"{DEPLOYMENTS}/web", body, method="PUT")


def settled(made: Cluster, replicas: int) -> bool:
    found = made.get(f"{DEPLOYMENTS}/web")
    status = found["status"]
    counts = status.get("replicas"), status.get("readyReplicas")
    seen = status.get("observedGeneration") == found["metadata"]["generation"]
    return seen and counts == (replicas, replicas)


def audited(made: Cluster) -> Acts:
    """Successful writes from the apiservers' audit logs.

    Responses to bindings contain no revision; `tests/k8slite/testing/test_only_leaders_write.py`
    covers those.
    """
    logs = made.layout.logs.glob("apiserver-*-audit.log")
    events = [json.loads(line) for path in logs for line in path.read_text().splitlines()]
    acts, seen = Acts(), set()
    for event in sorted(events, key=lambda event: event["stageTimestamp"]):
        obj = event.get("responseObject") or {}
        revision = int(obj.get("metadata", {}).get("resourceVersion") or 0)
        if event["responseStatus"]["code"] >= 300 or not revision:
            continue
        what, name = event["objectRef"]["resource"], obj["metadata"].get("name")
        if (revision, what, name) in seen:
            continue  # no change: the revision is that of an earlier write
        seen.add((revision, what, name))
        if what == "leases":
            if name in acts.leases:
                acts.leases[name].append((revision, obj["spec"].get("holderIdentity") or ""))
            continue
        agent, _, author = event.get("userAgent", "").partition("/")
        if agent.removeprefix("kube-") not in ROLES:
            continue  # cloud controllers run in the same processes, but have their own Lease
        acts.acts.append(Act(revision, author, f"{event['verb']} {what}"))
    return acts


def test_leaders_that_were_stopped_do_not_act_when_they_wake(tmp_path: Path) -> None:
    policy = tmp_path / "policy.yaml"
    policy.write_text(POLICY)
    with cluster(tmp_path, "one-acts") as made:
        made.must(
            "up",
            "--detach",
            "--fast",
            "--runtime",
            "fake",
            "--control-planes",
            "2",
            "--nodes",
            "1",
            "--audit-policy-file",
            str(policy),
        )
        made.get(DEPLOYMENTS, web(2))
        leaders = {role: eventually(lambda role=role: made.leader(role)) for role in ROLES}
        scale(made, 30)
        time.sleep(random.random() * 0.5)  # at a random point of their work
        for leader in leaders.values():
            made.must("chaos", "pause", leader)
        for role, leader in leaders.items():
            assert eventually(lambda: made.leader(role) not in ("", leader))  # noqa: B023
        scale(made, 40)
        for leader in leaders.values():
            made.must("chaos", "resume", leader)
        eventually(lambda: settled(made, 40), explain=made.logs)
        acts = audited(made)
    for role in ROLES:
        assert acts.usurpations(role) == []
        assert len({act.author for act in acts.of(role)}) == 2, "both have led"
