"""Random scenarios on simulated clusters, all of which must pass.

    python -m tests.k8slite.lab.worlds.simulation.campaign 0:200
    python -m tests.k8slite.lab.worlds.simulation.campaign 17 > scenario.yaml

A seed decides the cluster, the loads and the faults. Faults come in pairs that overlap, and may
take away the quorum, so only what is always checked applies. The exit code is 1 unless all pass.
"""

import io
import random
import sys
import time

from k8slite.lab.checkers import judge
from k8slite.lab.experiments.simulating import in_parallel
from k8slite.lab.journal import read_journal
from k8slite.lab.scenario.format import scenario_from, yaml_of
from k8slite.lab.worlds.simulation.limits import check
from k8slite.lab.worlds.simulation.world import simulate, warm_up
from tests.k8slite.lab.client_gaps import understated_failovers

WEB = "pods:default/app=web"
MEMBERS = ("raft-leader", "raft-leader", "raft-follower", "raft-minority", "raft-majority")
HOSTS = (
    *MEMBERS, "raft-all", "apiserver-any", "apiserver-all", "control-plane-leader",
    "control-plane-any", "scheduler-leader", "controller-manager-leader", "node-any", "zone:a",
)  # fmt: skip
PROCESSES = (*HOSTS, "kubelet-any", "proxy-any", "lease:kube-system/kube-controller-manager")


def web():
    labels, port = {"app": "web"}, {"port": 80}
    probe = {"httpGet": port, "periodSeconds": 1, "failureThreshold": 1}
    containers = [{"name": "web", "image": "web", "readinessProbe": probe}]
    pod = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": pod}
    named = {"metadata": {"name": "web"}}
    service = {"selector": labels, "ports": [port]}
    return [
        {"apiVersion": "apps/v1", "kind": "Deployment", **named, "spec": spec},
        {"apiVersion": "v1", "kind": "Service", **named, "spec": service},
    ]


def ending(rng):
    """A fault that ends or stops processes."""
    kind = rng.choice(("kill", "kill", "power-loss", "power-loss", "pause", "pause", "restart"))
    if rng.random() < 0.1:
        return "lose-disk", {"target": rng.choice(("raft-leader", "raft-follower"))}
    if rng.random() < 0.1:
        return rng.choice(("kill", "pause")), {"target": f"{WEB}:1"}
    return kind, {"target": rng.choice(PROCESSES)}


def hindering(rng, members):
    """A fault of the network, a disk or a clock."""
    host, member = {"target": rng.choice(HOSTS)}, {"target": rng.choice(MEMBERS)}
    by = f"{rng.choice((10, 50, 200, 600))}ms"
    shapes = ("majority", "bridge", "ring")[: 3 if members > 3 else 2]
    return rng.choice(
        (
            ("partition", host),
            ("partition", {**host, "direction": rng.choice(("to", "from"))}),
            ("partition", {"shape": rng.choice(shapes)}),
            ("partition", {"target": "apiserver-any", "peers": "raft-all"}),
            ("partition", {"groups": ["control-plane-leader", "control-plane-followers"]}),
            ("drop", {**member, "percent": rng.choice((20, 40))}),
            ("delay", {**host, "by": by, "jitter": "10ms"}),
            ("delay", {"target": WEB, "by": by}),
            ("bandwidth", {**host, "rate": rng.choice(("100kbit", "1mbit"))}),
            ("reset", {**host, "every": rng.choice(("200ms", "1s"))}),
            ("slow-disk", {**member, "by": by}),
            ("hang-disk", member),
            ("fill", member),
            ("skew", {"target": rng.choice(PROCESSES), "by": rng.choice(("-1h", "-20s", "20s"))}),
        )
    )


def draw(seed):
    """The scenario of a seed. The second fault of a pair ends processes, since a fault of a process
    that is already dead would have no effect, and make the run inconclusive."""
    rng = random.Random(f"campaign {seed}")
    members = rng.choice((3, 3, 3, 3, 5))
    steps = []
    for _ in range(rng.choice((1, 1, 1, 2))):
        for kind, options in (hindering(rng, members), ending(rng)):
            steps.append({kind: {**options, "for": f"{rng.choice((2, 2, 3, 6))}s"}})
            steps.append({"wait": f"{rng.randint(1200, 2500)}ms"})
        steps += [{"heal": "all"}, {"wait": {"until": "healthy"}}]
    load = [{"api": {"rate": 8, "keys": 3}}, {"store": {"rate": 8, "keys": 3}}]
    spec = {
        "cluster": {"controlPlanes": members, "nodes": 2, "zones": 2, "fast": True},
        "seed": seed,
    }
    if WEB in str(steps):
        spec["setup"] = web()
        load.append({"http": {"service": "web", "rate": 5}})
        steps[:] = with_pods_ready(steps)
    header = {"apiVersion": "k8slite.io/v1", "kind": "Scenario"}
    spec = {**spec, "load": load, "steps": steps[:-2]}
    return scenario_from({**header, "metadata": {"name": f"random-{seed}"}, "spec": spec})


def with_pods_ready(steps):
    ready = {"ref": "deployment/web", "jsonPath": ".status.readyReplicas", "equals": 2}
    for step in list(steps):
        if step == {"wait": {"until": "healthy"}}:
            step = {"sequence": [step, {"wait": {"until": {"object": ready}}}]}
        yield step


def verdict_of(seed):
    scenario, file = draw(seed), io.BytesIO()
    check(scenario)
    simulate(scenario, seed, file)
    journal = read_journal(io.BytesIO(file.getvalue()))
    verdict = judge(journal)
    assert not (understated := understated_failovers(journal, verdict.failovers)), understated
    return verdict


def main(argument):
    first, colon, end = argument.partition(":")
    if not colon:
        print(yaml_of(draw(int(first))), end="")
        return 0
    seeds, began, passed, simulated = range(int(first), int(end)), time.monotonic(), 0, 0.0
    warm_up()
    for verdict in in_parallel(verdict_of, seeds):
        passed += verdict.result == "pass"
        simulated += verdict.duration
        print(f"seed {verdict.seed}: {verdict.result}: {verdict.reason}", flush=True)
    seconds = time.monotonic() - began
    print(f"{passed} of {len(seeds)} passed: {simulated:.0f} simulated seconds in {seconds:.0f} s")
    return int(passed < len(seeds))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
