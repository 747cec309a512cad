"""etcd's validators find no violation in raftkv under faults, and do find planted bugs.

`judge` is a Go program that imports the traffic generators and validators of etcd's robustness
tests. After a run, the committed requests are read from the members' logs, which must agree and
have no gap. A validator that is skipped or times out fails the test. To judge a saved run again,
build the program and run `judge validate DIR` on the directory that the test prints.

The power loss affects only the end of the log. Torn writes, and crashes while snapshots or
directories are written, are left to the simulation. etcd's traffic has no expiring leases, no
authentication and no reads with the `serializable` option.
"""

import json
import os
import random
import subprocess
from pathlib import Path

import pytest
import trio

from tests.raftkv.robustness.faults import FAULTS, WRITES, lose_power
from tests.raftkv.robustness.persisted import persisted_requests
from tests.raftkv.robustness.store import open_store
from tests.waiting import until

# Go downloads the modules at the first build, and so needs the host's network.
pytestmark = [
    pytest.mark.campaign,
    pytest.mark.slow,
    pytest.mark.tool("go"),
    pytest.mark.host_network,
]

VALIDATORS = ("assumptions", "linearizable", "watch", "serializable")


@pytest.fixture(scope="module")
def judge(tmp_path_factory):
    program = tmp_path_factory.mktemp("judge") / "judge"
    subprocess.run(
        ["go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program],
        cwd=Path(__file__).parent / "judge",
        env={**os.environ, "CGO_ENABLED": "0"},
        check=True,
    )
    return program


async def record(judge, directory, profile, faults, bug):
    """Run etcd's traffic during the faults. Returns the members, which have stopped."""
    began = trio.current_time()
    async with open_store(directory, bug) as store:
        endpoints = [member.etcd for member in store.members]
        command = [judge, "traffic", directory, profile, *endpoints]
        traffic = await trio.lowlevel.open_process(command, stdin=subprocess.PIPE)
        try:
            await store.wait_for_writes(5 * WRITES)
            for fault in faults:
                print(f"{trio.current_time() - began:.1f} s: {fault.__name__}")
                await fault(store)
                await store.wait_for_writes(WRITES)
            await traffic.stdin.aclose()
            await until(lambda: traffic.poll() is not None)
        finally:
            traffic.kill()
            await traffic.wait()
        assert traffic.returncode == 0
        # A commit index reaches the disk only together with a later entry.
        for _ in range(3):
            await store.kv.put(b"after the traffic", b"")
        await store.wait_for_writes(0)
    return store.ever_started


def run(judge, directory, profile, faults, bug="none"):
    """Return the result of each validator, and the counts of what the run contained."""
    members = trio.run(record, judge, directory, profile, faults, bug)
    requests = persisted_requests([member.directory for member in members])
    (directory / "persisted.json").write_text(json.dumps(requests))
    subprocess.run([judge, "validate", directory], check=True)
    verdict = json.loads((directory / "verdict.json").read_text())
    counts = verdict["counts"] | {
        "faults": len(faults),
        "installed snapshots": sum(member.installed_snapshots() for member in members),
    }
    print(f"{directory}: {verdict['results']} {counts}")
    return verdict["results"], counts


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("profile", ["etcd", "kubernetes"])
def test_every_validator_accepts_the_history_of_a_run_with_all_faults(
    judge, tmp_path, profile, seed
):
    faults = random.Random(f"{profile} {seed}").sample(FAULTS, len(FAULTS))
    results, counts = run(judge, tmp_path, profile, faults)
    # etcd's own verdict would also accept a validator that was skipped.
    assert results == dict.fromkeys(VALIDATORS, "Success")
    for kind in ("watch events", "historical reads", "compactions", "failed operations"):
        assert counts.get(kind), f"the run had no {kind}"


@pytest.mark.parametrize(
    ("bug", "faults", "validator"),
    [
        ("acknowledges-before-sync", [lose_power], "linearizable"),
        ("skips-watch-events", [], "watch"),
        ("ignores-the-read-revision", [], "serializable"),
    ],
)
def test_each_validator_catches_a_planted_bug(judge, tmp_path, bug, faults, validator):
    results, _ = run(judge, tmp_path, "etcd", faults, bug)
    assert results[validator].startswith("Failure"), results
