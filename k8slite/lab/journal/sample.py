"""Generates a passing journal of any size, for benchmarks and report tests (pure).

Every 20 seconds the store's leader is killed and the pods of a Service are delayed.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Final

from k8slite.lab.journal import records as r
from k8slite.lab.journal.cluster_records import Health, LogLine, Member, Readiness
from k8slite.lab.journal.component_records import (
    Checksum,
    FirstCommit,
    LeaseHeld,
    LeaseWrite,
    RoleChanged,
)

MEMBERS: Final = ("raft-1", "raft-2", "raft-3")
LEASE: Final = "kube-system/kube-scheduler"
ROUND_SECONDS: Final = 20.0
KILL: Final = 2.0
DELAY: Final = 10.0
FAULT_SECONDS: Final = 5.0
OUTAGE: Final = 0.31
KEYS: Final = 16
EXPECT: Final = (
    {"writeGap": {"max": "2s"}},
    {"latency": {"load": "http", "p99": "1s"}},
    {"errors": {"max": "5%"}},
    {"object": {"ref": "deployment/web", "condition": "Available"}},
)


def sample_records(
    rounds: int = 1, rate: float = 50.0, seed: int = 0, *, http: bool = True
) -> Iterator[r.Record]:
    """The records of `rounds` times 20 seconds, with `rate` operations a second in each load."""
    rng = random.Random(seed)
    end = rounds * ROUND_SECONDS
    command = f"k8slite chaos run leader-kill --simulate --seed {seed}"
    expect = EXPECT if http else (EXPECT[0], {"latency": {"p99": "1s"}}, *EXPECT[2:])
    yield r.Run(name="sample", world="simulation", seed=seed, command=command, expect=expect)
    yield from _start()
    for number in range(rounds):
        yield from _round(number)
    yield from _api(rng, rate, end)
    if http:
        yield from _http(rng, rate, end)
    yield r.Phase(end, "recovery")
    yield Health(end + 0.1)
    yield r.Probe(end + 0.1, 3, True, "deployment/web is Available")
    for member in MEMBERS:
        yield Checksum(end + 0.3, member, int(end * rate), int(end * rate), 0x5EED)
    yield r.End(end + 0.5)


def _start() -> Iterator[r.Record]:
    yield r.Phase(0.0, "setup")
    yield RoleChanged(0.0, MEMBERS[0], "leader", 1, MEMBERS[0])
    yield FirstCommit(0.0, MEMBERS[0], 1, 1)
    for member in MEMBERS[1:]:
        yield RoleChanged(0.0, member, "follower", 1, MEMBERS[0])
    yield LeaseHeld(0.0, LEASE, "scheduler-1", 1, "scheduler-1")
    for number in (1, 2, 3):
        for role in ("raft", "apiserver", "scheduler", "controller-manager"):
            yield Readiness(0.0, "component", f"{role}-{number}", "ready", "", f"zone-{number}")
    for number in (1, 2):
        yield Readiness(0.0, "node", f"node-{number}", "ready", place=f"zone-{number}")
        yield Readiness(0.0, "pod", f"default/web-{number}", "ready", place=f"node-{number}")
    yield Health(0.0)
    yield r.Phase(0.0, "steps")


def _round(number: int) -> Iterator[r.Record]:
    old, new, other = (MEMBERS[(number + step) % 3] for step in range(3))
    t, term, id_ = number * ROUND_SECONDS + KILL, number + 2, 2 * number
    step = {"kill": {"target": "raft-leader", "for": "5s"}}
    yield r.FaultStarted(t, id_, "kill", "kill raft-leader", (old,), step=step)
    yield r.FaultEvidence(t + 0.002, id_, f"{old} ended by SIGKILL")
    yield Readiness(t + 0.05, "component", old, "unready", "killed")
    yield Health(t + 0.05, (f"{old} is down",))
    yield RoleChanged(t + 0.21, new, "pre-candidate", term - 1, reason="no heartbeat")
    yield LogLine(t + 0.21, new, f"election term={term} reason=no heartbeat")
    yield RoleChanged(t + 0.22, new, "candidate", term)
    yield RoleChanged(t + 0.25, new, "leader", term, new)
    yield RoleChanged(t + 0.26, other, "follower", term, new)
    yield FirstCommit(t + 0.27, new, term, 100 * term)
    yield r.FaultEnded(t + FAULT_SECONDS, id_)
    yield RoleChanged(t + FAULT_SECONDS + 0.6, old, "follower", term, new)
    yield Readiness(t + FAULT_SECONDS + 0.7, "component", old, "ready")
    yield Health(t + FAULT_SECONDS + 0.7)
    for second in range(int(ROUND_SECONDS)):
        at = number * ROUND_SECONDS + second
        leader, now = (old, term - 1) if at <= t else (new, term)
        for member in MEMBERS:
            role = "leader" if member == leader else "follower"
            down = member == old and t < at <= t + FAULT_SECONDS
            index = 0 if down else int(at * 30)
            yield Member(at, member, "down" if down else role, 0 if down else now, index, index)
    t, pods = number * ROUND_SECONDS + DELAY, ("default/web-1", "default/web-2")
    step = {"delay": {"target": "pods:default/app=web", "by": "200ms", "for": "5s"}}
    yield r.FaultStarted(t, id_ + 1, "delay", "delay pods:default/app=web by 200ms", pods, "", step)
    yield Readiness(t + 2, "pod", pods[1], "unready", "ContainersNotReady", "node-2")
    yield LogLine(t + 2, "node-2", "readiness probe failed pod=default/web-2", "warning")
    yield r.FaultEvidence(t + FAULT_SECONDS, id_ + 1, "delayed 512 packets")
    yield r.FaultEnded(t + FAULT_SECONDS, id_ + 1)
    yield Readiness(t + 6, "pod", pods[1], "ready", place="node-2")
    yield LeaseWrite(t + 6, LEASE, "scheduler-1", 2 + number)


def _api(rng: random.Random, rate: float, end: float) -> Iterator[r.Record]:
    yield r.LoadStarted(0.0, "api", "api", rate)
    yield r.WatchStarted(0.0, "api", 0, 1)
    state: dict[str, tuple[str, int]] = {}
    revision, effect = 1, 0.0
    for number in range(int(end * rate)):
        t = number / rate
        key = f"key-{rng.randrange(KEYS)}"
        stall = KILL + OUTAGE - t % ROUND_SECONDS if 0 <= t % ROUND_SECONDS - KILL < OUTAGE else 0.0
        effect = max(effect + 1e-5, t + stall + 0.001)
        done = effect + rng.lognormvariate(-6, 0.6)
        value, modified = state.get(key, (None, 0))
        if stall and rng.random() < 0.3:
            lost = r.Op(t, t, done, "api", "put", "fail", key, str(number), error="503: no leader")
            yield lost if number % 2 else lost._replace(outcome="unknown", error="timeout")
        elif rng.random() < 0.5:
            yield r.Op(t, t, done, "api", "get", "ok", key, value, modified)
        else:
            revision += 1
            state[key] = (str(number), revision)
            write = r.Op(t, t, done, "api", "put", "ok", key, *state[key])
            yield write if number % 2 else write._replace(kind="cas", expected=modified)
            yield r.WatchEvent(effect + 0.002, "api", 0, revision, key, write.value)
    yield r.LoadEnded(end, "api")
    items = tuple((key, *state[key]) for key in sorted(state))
    yield r.Listing(end + 0.2, end + 0.21, "api", revision, items)


def _http(rng: random.Random, rate: float, end: float) -> Iterator[r.Record]:
    yield r.LoadStarted(0.0, "http", "http", rate)
    for number in range(int(end * rate)):
        t = number / rate
        delayed = 0 <= t % ROUND_SECONDS - DELAY < FAULT_SECONDS
        done = t + rng.lognormvariate(-6.5, 0.5) + (0.2 if delayed else 0.0)
        if delayed and rng.random() < 0.02:
            yield r.Op(t, t, done, "http", "request", "fail", error="connection reset")
        else:
            yield r.Op(t, t, done, "http", "request", "ok")
    yield r.LoadEnded(end, "http")
