"""Compare how k8slite and Kubernetes treat orphaned objects when their owner is created again."""

import argparse
import json
import logging
import sys

import trio

from raftkv.bench.processes import BenchFailed
from tests.differential.orphans.recorder import RECORDED, differences, record
from tests.differential.statuses.clusters import on_k8slite, on_kubernetes


def main() -> int:
    parser = argparse.ArgumentParser(f"python -m {__package__}", description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="decides k8slite's races")
    parser.add_argument("--record", action="store_true", help="first record Kubernetes again")
    arguments = parser.parse_args()
    logging.disable(logging.WARNING)
    if arguments.record:
        try:
            version, stages = trio.run(on_kubernetes, record)
        except BenchFailed as error:
            sys.exit(str(error))
        RECORDED.write_text(json.dumps({"version": version, "stages": stages}, indent=1) + "\n")
    found = differences(on_k8slite(record, arguments.seed))
    print(*found, f"{len(found)} differences", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
