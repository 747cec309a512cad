"""A campaign against `raftkv serve`, for what `k8slite chaos run` cannot do.

    python -m tests.campaign                    two minutes, in rounds of a fresh cluster each
    python -m tests.campaign --seconds 0        until stopped
    python -m tests.campaign --seed 7           the same faults as in a round that failed
    python -m tests.campaign --etcd-api         adds bursts of gets and puts, which form batches
    python -m tests.campaign --older DIR        one or two members run the checkout in DIR

Members take snapshots every few entries, and for root each has a small file system that really
fills up. Clients read ranges, compact and hold leases while members are killed, paused or out of
disk space. Then all faults are healed: there must be progress, equal states on all members, and a
linearizable history. A failure keeps the members' logs and prints the seed. The seed determines the
faults, but not their timing relative to the load. `scenarios.py` has the campaign for all else.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import trio

from tests.campaign.round import play

ROUND_SECONDS = 20.0


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.campaign",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seconds", type=float, default=120.0, help="0: until stopped")
    parser.add_argument("--round", type=float, default=ROUND_SECONDS, help="seconds of faults")
    parser.add_argument("--members", type=int, default=0, help="default: 3, every third round 5")
    parser.add_argument("--seed", type=int, default=0, help="one round with this seed")
    parser.add_argument("--etcd-api", action="store_true", help="add calls through etcd's API")
    parser.add_argument("--older", type=Path, help="a checkout of an earlier release")
    parser.add_argument("--json", action="store_true", help="end with a line for programs")
    arguments = parser.parse_args()
    older = arguments.older and arguments.older.resolve()
    if older and not (older / "raftkv").is_dir():
        parser.error(f"--older: {older} has no directory raftkv")
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    started = time.monotonic()
    seed = arguments.seed or int(time.time())
    reached: Counter[str] = Counter()
    rounds = 0
    with contextlib.suppress(KeyboardInterrupt):
        while True:
            directory = Path(tempfile.mkdtemp(prefix="raftkv-campaign-"))
            members = arguments.members or (5 if seed % 3 == 0 else 3)
            print(f"seed {seed}, {members} members, logs in {directory}", flush=True)
            told = trio.run(
                play, seed, members, arguments.round, directory, older, arguments.etcd_api
            )
            reached += told
            rounds += 1
            shutil.rmtree(directory)
            print("  " + ", ".join(f"{name} {count}" for name, count in sorted(told.items())))
            seed += 1
            over = 0 < arguments.seconds <= time.monotonic() - started
            if arguments.seed or over:
                break
    print(f"{rounds} rounds: " + ", ".join(f"{name} {n}" for name, n in sorted(reached.items())))
    if arguments.json:
        print(json.dumps(reached))
    return 0


if __name__ == "__main__":
    sys.exit(main())
