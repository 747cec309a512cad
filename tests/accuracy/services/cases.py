"""Draws services with one known bug each, and makes the fixes for which a report has no patch."""

import random
from typing import NamedTuple

from tests.accuracy.cases import CLUSTERS
from tests.accuracy.services.manifests import Service

NODES = 3
ALL = ("python", "gunicorn", "node", "nginx")
DIRECT = ("python", "gunicorn", "node")
WSGI = ("python", "gunicorn")
GRPC = ("grpcio",)
ABRUPT = {"graceful": False, "latency": 0.5}
REPLACING = ("rollout", "drain")


class Bug(NamedTuple):
    cause: str
    settings: dict
    tests: tuple[str, ...] = REPLACING
    """The tests that must fail. `optional` is `dependency` with an optional dependency."""
    servers: tuple[str, ...] = ALL


BUGS = {
    "no-sleep": Bug("terminatingPod", {"sleep": 0}),
    "short-sleep": Bug("terminatingPod", {"sleep": 1}),
    "broken-hook": Bug("hookFailed", {"hook": "/usr/local/bin/sleep 5"}),
    "abrupt-exit": Bug("droppedRequests", ABRUPT, servers=("python", "node", "nginx")),
    "shell": Bug("missedSigterm", {"execs": False, "latency": 0.5, "grace": 10}, servers=DIRECT),
    "short-grace": Bug("gracePeriod", {"latency": 8, "grace": 6}, servers=DIRECT),
    "backend": Bug("containerExitedFirst", {"has_sidecar": False}, servers=("nginx",)),
    "no-probe": Bug("notListening", {"readiness": "", "start_up": 4}, ("rollout", "crash")),
    "tcp-probe": Bug("notServing", {"readiness": "tcp", "warm_up": 6}, ("rollout", "crash"), WSGI),
    "one-replica": Bug("singleReplica", {"replicas": 1}, ("crash",)),
    "one-node": Bug("sameNode", {"placement": "together"}, ("node",)),
    "no-budget": Bug("noBudget", {"replicas": 1, "unavailable": None, "start_up": 8}, ("drain",)),
    "strict-budget": Bug("drainBlocked", {"unavailable": 0}, ("drain",)),
    "recreate": Bug("noEndpoints", {"strategy": "Recreate", "start_up": 2}, ("rollout",)),
    "no-room": Bug("unschedulable", {"replicas": NODES, "placement": "apart"}, ("rollout",)),
    "one-disk": Bug(
        "multiAttach",
        {"replicas": 1, "placement": "apart", "access_mode": "ReadWriteOnce"},
        ("rollout",),
    ),
    "deep-liveness": Bug(
        "livenessProbe", {"client": "good", "liveness": "/deep"}, ("dependency",), WSGI
    ),
    "pins-address": Bug("noReconnect", {"client": "pins-address"}, ("dependency",), WSGI),
    "no-timeout": Bug("noReconnect", {"client": "no-timeout"}, ("dependency",), WSGI),
    "deep-readiness": Bug(
        "readinessProbe", {"client": "optional", "readiness": "/deep"}, ("optional",), WSGI
    ),
    "no-fallback": Bug("needsDependency", {"client": "good"}, ("optional",), WSGI),
    "db-no-sleep": Bug("terminatingPod", {"client": "good", "db_sleep": 0}, ("rollout-db",), WSGI),
    "https-no-sleep": Bug("terminatingPod", {"tls": True, "sleep": 0}, servers=WSGI),
    "https-abrupt-exit": Bug("droppedRequests", {"tls": True, **ABRUPT}, servers=("python",)),
    "grpc-no-sleep": Bug("terminatingPod", {"sleep": 0}, servers=GRPC),
    "grpcs-abrupt-exit": Bug("droppedRequests", {"tls": True, **ABRUPT}, servers=GRPC),
    "ingress-no-sleep": Bug("terminatingPod", {"via": "traefik", "sleep": 0}, ("rollout",), DIRECT),
    "ingress-no-probe": Bug(
        "notListening", {"via": "traefik", "readiness": "", "start_up": 4}, ("rollout",), DIRECT
    ),
    "proxy-no-sleep": Bug("terminatingPod", {"via": "nginx", "sleep": 0}, servers=DIRECT),
    "proxy-pins-pods": Bug(
        "staleUpstream", {"via": "nginx", "headless": True}, ("rollout",), DIRECT
    ),
}
CONSEQUENCES = {"sameNode": "unschedulable"}
"""The affinity that puts the pods on one node also ties their replacements to the dead node."""
BY_HAND = {
    "droppedRequests": {"graceful": True},
    "missedSigterm": {"execs": True},
    "notServing": {"readiness": "/healthz"},
    "multiAttach": {"access_mode": "ReadWriteMany", "replicas": 2},
    "noReconnect": {"client": "good"},
    "readinessProbe": {"readiness": "/healthz"},
    "staleUpstream": {"headless": False},
    "needsDependency": {"client": "optional"},
}
"""The causes whose fix needs code or a choice, and what a user would then change.

Every other cause must be cured by the patches in the report.
"""


class Case(NamedTuple):
    name: str
    bug: str
    test: str
    cluster: str
    service: Service


def draw(seed, number, programs, bugs=BUGS):
    """Draw one case of a series, which tries every bug before it repeats any."""
    possible = [name for name in bugs if set(BUGS[name].servers) & set(programs)]
    possible = [name for name in possible if BUGS[name].settings.get("via", "python") in programs]
    random.Random(f"{seed}/{number // len(possible)}/bugs").shuffle(possible)
    name = possible[number % len(possible)]
    bug = BUGS[name]
    rng = random.Random(f"{seed}/{number}")
    server = rng.choice([server for server in bug.servers if server in programs])
    service = Service(server, "redis-server" in programs, replicas=rng.choice((2, 2, 3)))
    cluster = CLUSTERS[number % len(CLUSTERS)]
    if bug.cause == "multiAttach" and cluster == "fast":  # whose nodes share volumes
        cluster = "realistic"
    test = rng.choice(bug.tests)
    return Case(f"run{number}", name, test, cluster, service._replace(**bug.settings))


def fixed_by_hand(service, causes):
    for cause in causes:
        service = service._replace(**BY_HAND.get(cause, {}))
    return service


def mistakes_of(cause, result, causes):
    """Compare a verdict with the truth. A service without a bug has no `cause`."""
    if result not in ("pass", "fail"):
        return ["inconclusive"]
    if (result == "fail") != bool(cause):
        return [f"wrong {result.upper()}"]
    if cause and not causes:
        return ["no cause"]
    true = {cause, CONSEQUENCES.get(cause)}
    return ["wrong cause"] if cause and (causes[0] != cause or set(causes) - true) else []
