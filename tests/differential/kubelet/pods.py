"""The pods, and the facts about them that must not depend on the kubelet."""

from __future__ import annotations

import json
import re
import time
from itertools import pairwise

from k8slite.api.meta import parse_time
from k8slite.bench.pods.kubectl import IMAGE
from raftkv.bench.processes import BenchFailed

SECONDS = 105
"""Long enough for one periodic sync, which comes after 60 to 90 seconds."""
SERVER = "trap 'exit 0' TERM; sleep 1000 & wait"
UNUSABLE_PROBES = {
    "http-port-name": {"httpGet": {"port": "none"}},
    "tcp-port-name": {"tcpSocket": {"port": "none"}},
    "missing-command": {"exec": {"command": ["/none"]}},
    "slow-command": {"exec": {"command": ["sleep", "5"]}},
    "failing-command": {"exec": {"command": ["false"]}},
    "closed-port": {"tcpSocket": {"port": 1}},
}
BACK_OFF_PERIODS = {"killed-soon": 3, "killed-late": 12}
"""The seconds after which each pod's liveness probe fails. The first back-off is 10 seconds."""


def _container(name, script=SERVER, **fields):
    return {"name": name, "image": IMAGE, "command": ["sh", "-c", script], **fields}


def _probe(handler, **fields):
    return {**handler, "periodSeconds": 1, "failureThreshold": 1, **fields}


def specs():
    found = {
        "order": {
            "initContainers": [_container("z", "true"), _container("a", "true")],
            "containers": [
                _container("wait"),
                _container("main", "false"),
                _container("b", "true"),
            ],
            "restartPolicy": "Never",
        }
    }
    for name, handler in UNUSABLE_PROBES.items():
        probe = _probe(handler)
        found[name] = {"containers": [_container("c", livenessProbe=probe)]}
    probe = _probe(UNUSABLE_PROBES["http-port-name"])
    found["readiness"] = {"containers": [_container("c", readinessProbe=probe)]}
    found["startup"] = {"containers": [_container("c", startupProbe=probe)]}
    for name, seconds in BACK_OFF_PERIODS.items():
        probe = _probe(UNUSABLE_PROBES["failing-command"], initialDelaySeconds=seconds)
        found[name] = {"containers": [_container("c", livenessProbe=probe)]}
    for name in ("refreshed", "refreshed-despite-finalizer"):
        script = "date +%s; until grep -q new /v/value; do sleep 1; done; date +%s; sleep 1000"
        mounts = [{"name": "v", "mountPath": "/v"}]
        found[name] = {
            "containers": [_container("c", script, volumeMounts=mounts)],
            "volumes": [{"name": "v", "configMap": {"name": "settings"}}],
        }
    return found


def observe(kubectl):
    """Run the pods, and return the facts about each."""
    kubectl("create", "configmap", "settings", "--from-literal=value=old")
    all_specs = {
        name: {**spec, "terminationGracePeriodSeconds": 1} for name, spec in specs().items()
    }
    for name in sorted(all_specs.keys() - BACK_OFF_PERIODS.keys()):
        kubectl.create("v1", "Pod", name, all_specs[name])
    watchers = ("pod/refreshed", "pod/refreshed-despite-finalizer")
    try:
        kubectl("wait", "--for=condition=Ready", *watchers, "--timeout=60s")
    except BenchFailed as error:
        raise BenchFailed(f"{error}\n{kubectl('get', 'events').decode()}") from None
    kubectl("debug", "order", f"--image={IMAGE}", "--container=y", "--", "true")
    kubectl("debug", "order", f"--image={IMAGE}", "--container=x", "--", "true")
    for name in BACK_OFF_PERIODS:  # only now, so that none of their runs is missed
        kubectl.create("v1", "Pod", name, all_specs[name])
    runs = {name: {} for name in BACK_OFF_PERIODS}
    _follow(kubectl, runs, 15)
    kubectl("patch", "configmap", "settings", "--patch", '{"data": {"value": "new"}}')
    _follow(kubectl, runs, 35)
    kubectl("patch", watchers[1], "--patch", '{"metadata": {"finalizers": ["example.com/a"]}}')
    pods = _follow(kubectl, runs, SECONDS - 50)
    events = json.loads(kubectl("get", "events", "--output=json"))["items"]
    facts = {"order": _order(pods["order"])}
    for name in (*UNUSABLE_PROBES, "readiness", "startup"):
        facts[name] = _probed(pods[name], events)
    for name in BACK_OFF_PERIODS:
        facts[name] = _back_offs(runs[name])
    for name in watchers:
        facts[name.removeprefix("pod/")] = _refresh(kubectl("logs", name))
    return facts


def _follow(kubectl, runs, seconds):
    """Record when each run of a container began and ended, and return the pods at the end."""
    deadline = time.monotonic() + seconds
    while True:
        items = json.loads(kubectl("get", "pods", "--output=json"))["items"]
        pods = {pod["metadata"]["name"]: pod for pod in items}
        for name, known in runs.items():
            for status in pods[name]["status"].get("containerStatuses", ()):
                for state in (status["state"], status["lastState"]):
                    if run := state.get("terminated"):
                        known[parse_time(run["startedAt"])] = parse_time(run["finishedAt"])
        if time.monotonic() > deadline:
            return pods
        time.sleep(2)


def _order(pod):
    fields = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    names = {field: [status["name"] for status in pod["status"][field]] for field in fields}
    (ready,) = (c for c in pod["status"]["conditions"] if c["type"] == "Ready")
    return names | {"message": ready["message"]}


def _probed(pod, events):
    (status,) = pod["status"]["containerStatuses"]
    messages = [
        event["message"]
        for event in events
        if event["reason"] == "Unhealthy"
        and event["involvedObject"]["uid"] == pod["metadata"]["uid"]
    ]
    if status["restartCount"]:  # a probe can also meet the container while it stops
        return {"restarted": True, "failed": any("probe failed" in text for text in messages)}
    heads = sorted({re.search(r"\w+ probe [^:]*", text)[0] for text in messages})
    return {"restarted": False, "ready": status["ready"], "events": heads}


def _back_offs(runs):
    """Return which of the first three restarts were delayed."""
    pauses = [start - runs[before] for before, start in pairwise(sorted(runs))]
    return {"delayed": [pause >= 9 for pause in pauses[:3]], "seconds": pauses}


def _refresh(log):
    times = [int(line) for line in re.findall(rb"\d+", log)]
    seconds = times[1] - times[0] if len(times) == 2 else None
    return {"at the periodic sync": seconds is not None and seconds >= 55, "seconds": seconds}
