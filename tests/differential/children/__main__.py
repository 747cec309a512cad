"""Compare the objects that k8slite's controllers create with those recorded from Kubernetes."""

import argparse
import logging
import sys

import trio

from raftkv.bench.processes import BenchFailed
from tests.differential.children.comparison import differences, save, values
from tests.differential.children.recorder import record
from tests.differential.statuses.clusters import on_k8slite, on_kubernetes


def main() -> int:
    parser = argparse.ArgumentParser(f"python -m {__package__}", description=__doc__)
    parser.add_argument("--seed", type=int, default=0, help="decides k8slite's races")
    parser.add_argument("--record", action="store_true", help="first record Kubernetes again")
    arguments = parser.parse_args()
    logging.disable(logging.WARNING)
    if arguments.record:
        try:
            save(*trio.run(on_kubernetes, record))
        except BenchFailed as error:
            sys.exit(str(error))
    objects = on_k8slite(record, arguments.seed)
    found = differences(objects)
    total = values(objects).total()
    print(*found, f"{len(objects)} objects, {total} values, {len(found)} differences", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
