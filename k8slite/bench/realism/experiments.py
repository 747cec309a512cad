"""The experiments, as ordinary scenarios in which the pods of `witness.py` are the clients (pure).

A scenario passes if no client saw an error. It leaves its clients' output in NAME.seen.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from k8slite.api.meta import Obj

IMAGE: Final = "localhost/witness:1"
WITNESS: Final = Path(__file__).with_name("witness.py")
CHECK: Final = "clients"
OPERATORS: Final = 6


def _deployment(
    name: str, replicas: int, *words: str, mounts: Sequence[Obj] = (), **pod: Any
) -> Obj:
    container = {
        "name": name,
        "image": IMAGE,
        "imagePullPolicy": "Never",
        "args": [name, *words],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
        "volumeMounts": list(mounts),
    }
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container], **pod}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return _object("apps/v1", "Deployment", name, spec=spec)


def _object(version: str, kind: str, name: str, **fields: Any) -> Obj:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


_RBAC: Final = "rbac.authorization.k8s.io"
_SPREAD: Final = {
    "maxSkew": 1,
    "topologyKey": "kubernetes.io/hostname",
    "whenUnsatisfiable": "DoNotSchedule",
    "matchLabelKeys": ["pod-template-hash"],
    "labelSelector": {"matchLabels": {"app": "web"}},
}
SETUPS: Final = {
    "operator": [
        _object(
            f"{_RBAC}/v1",
            "RoleBinding",
            "operator",
            roleRef={"apiGroup": _RBAC, "kind": "ClusterRole", "name": "edit"},
            subjects=[{"kind": "ServiceAccount", "name": "default", "namespace": "default"}],
        ),
        _deployment("operator", OPERATORS),
    ],
    "load": [
        _object(
            "v1", "Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 8080}]}
        ),
        _deployment("web", 4, topologySpreadConstraints=[_SPREAD]),
        _deployment("load", 1, "$(WEB_SERVICE_HOST)", nodeName="node-1"),
    ],
    "reader": [
        _object("v1", "ConfigMap", "clock", data={"time": ""}),
        _deployment(
            "reader",
            1,
            "/clock/time",
            mounts=[{"name": "clock", "mountPath": "/clock"}],
            volumes=[{"name": "clock", "configMap": {"name": "clock"}}],
        ),
    ],
}
"""The manifests for each kind of client."""


class Experiment(NamedTuple):
    title: str
    client: str
    steps: Sequence[Obj]


def _fault(kind: str, target: str, seconds: int) -> list[Obj]:
    return [{kind: {"target": target, "for": f"{seconds}s"}}, {"wait": f"{seconds}s"}]


_ROLL: Final = "kubectl rollout restart deploy/web && kubectl rollout status deploy/web"
_WRITE_TIME: Final = """kubectl patch configmap clock -p "data: {time: '$(date +%s)'}" """
_WAIT_READ: Final = "until kubectl logs -l app=reader | grep -q request; do sleep 3; done"
EXPERIMENTS: Final = {
    "kill-leader": Experiment(
        "Kill the store's leader for 20 s", "operator", _fault("kill", "raft-leader", 20)
    ),
    "pause-leader": Experiment(
        "Pause the store's leader for 20 s", "operator", _fault("pause", "raft-leader", 20)
    ),
    # A single server has none of the clients in one run of eleven.
    "pause-apiserver": Experiment(
        "Pause two API servers in turn, for 20 s each",
        "operator",
        [*_fault("pause", "apiserver-1", 20), *_fault("pause", "apiserver-2", 20)],
    ),
    "partition-leader": Experiment(
        "Partition the leader's control plane for 60 s",
        "operator",
        _fault("partition", "control-plane-leader", 60),
    ),
    "kill-majority": Experiment(
        "Kill two store members for 20 s", "operator", _fault("kill", "raftkv-1,raftkv-2", 20)
    ),
    "kill-apiservers": Experiment(
        "Kill all API servers for 5 s", "operator", _fault("kill", "apiserver-all", 5)
    ),
    "rollout": Experiment("Roll out 4 pods that exit on SIGTERM", "load", [{"run": _ROLL}]),
    "partition-node": Experiment(
        "Partition a node for 70 s", "load", _fault("partition", "node-2", 70)
    ),
    "configmap": Experiment(
        "Change a mounted ConfigMap",
        "reader",
        [{"run": _WRITE_TIME}, {"run": {"command": _WAIT_READ, "timeout": "3m"}}],
    ),
}


def scenario_of(name: str, python: str) -> Obj:
    """Return an experiment's scenario. `python` is the interpreter for the pods' image."""
    title, client, steps = EXPERIMENTS[name]
    build = ["k8slite", "image", "build-python", IMAGE, str(WITNESS), "--python", python]
    logs = f"kubectl logs -l app={client} --tail -1 --since-time $(cat {name}.began)"
    has_errors = f"""grep -q '"error": "[^"]' {name}.seen"""
    spec = {
        "description": title,
        "setup": [
            {"run": f'{shlex.join(build)} --program kubectl --name "$K8SLITE_CLUSTER"'},
            *SETUPS[client],
        ],
        "load": [{"api": {"rate": 3}}],
        "steps": [
            {"wait": "3s"},
            {"run": f"date -u +%FT%TZ > {name}.began"},
            *steps,
            {"wait": {"until": "healthy", "timeout": "3m"}},
            {"wait": "5s"},
            {"run": f"{logs} > {name}.seen"},
        ],
        "expect": [{"command": {"name": CHECK, "run": f"! {has_errors}", "once": True}}],
    }
    return _object("k8slite.io/v1", "Scenario", name, spec=spec)
