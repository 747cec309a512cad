"""Many seeds of the swarm with faults, and the proof that it detects bugs.

RAFT_SWARM_SEEDS sets the number of fixed seeds (default 400); EXPLORE=1 adds random ones. A failure
prints the command that replays its seed.
"""

from __future__ import annotations

import hashlib
import os
import random
import subprocess
import sys
from collections import Counter

import pytest

from tests.raftkv.raft.planted import PLANTED, found_by
from tests.raftkv.raft.swarm import World, run_seed
from tests.seeds import batches

pytestmark = [pytest.mark.slow, pytest.mark.simulated]

SEEDS = int(os.environ.get("RAFT_SWARM_SEEDS", "400"))

# Events that must have occurred somewhere in the fixed seeds; otherwise they test too little.
REACHED = (
    "applied ahead of the disk",
    "became candidate",
    "became follower",
    "became leader",
    "became pre-candidate",
    "change or transfer refused",
    "crash",
    "hung disk",
    "log truncated",
    "logs compared",
    "membership changed",
    "message lost",
    "partition isolate",
    "partition one way",
    "partition split",
    "progress probe",
    "progress replicate",
    "progress snapshot",
    "read confirmed",
    "read failed",
    "snapshot installed",
    "snapshot sent",
    "snapshot taken",
    "torn write",
    "transfer asked",
)

_reached: Counter[str] = Counter()


@pytest.mark.parametrize("seeds", batches(range(1, SEEDS + 1), 10, short=20, ci=170))
def test_seeds(seeds: range) -> None:
    for seed in seeds:
        _reached.update(run_seed(seed))


@pytest.mark.long
@pytest.mark.skipif(SEEDS < 100, reason="too few seeds to reach everything")
def test_interesting_states_were_reached() -> None:
    if not _reached:
        pytest.skip("runs after test_seeds only")
    assert [name for name in REACHED if not _reached[name]] == []


@pytest.mark.skipif(not os.environ.get("EXPLORE"), reason="EXPLORE=1 plays other seeds in each run")
def test_fresh_seeds() -> None:
    for _ in range(50):
        run_seed(random.SystemRandom().randrange(1 << 48))


def trace_hash(seed: int) -> str:
    digest = hashlib.blake2b()
    run_seed(seed, lambda line: digest.update(line.encode()))
    return digest.hexdigest()


@pytest.mark.slow
def test_one_seed_one_trace() -> None:
    """The trace is the same in a process with another hash seed: nothing depends on set order."""
    code = "from tests.raftkv.raft.test_swarm import trace_hash; print(trace_hash(17))"
    environment = {**os.environ, "PYTHONHASHSEED": "12345"}
    other = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, text=True, check=True
    )
    assert other.stdout.strip() == trace_hash(17) == trace_hash(17)
    assert trace_hash(17) != trace_hash(18)


def test_worlds_differ() -> None:
    worlds = [World.draw(random.Random(seed)) for seed in range(50)]
    assert {len(world.voters) for world in worlds} == {1, 3, 5, 7}
    assert len(set(worlds)) > 45


@pytest.mark.long
@pytest.mark.parametrize("name", PLANTED)
def test_planted_bugs_are_found(name: str) -> None:
    """This proves that the swarm detects bugs at all."""
    seed = found_by(name)
    assert seed is not None, "look what finds it: python -m tests.raftkv.raft.planted"
    run_seed(seed)  # Without the bug, the same seed passes.
