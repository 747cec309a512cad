"""Compare the statuses that watchers see on k8slite with those recorded from Kubernetes."""

from __future__ import annotations

import argparse
import logging
import sys

import trio

from raftkv.bench.processes import BenchFailed
from tests.differential.statuses.clusters import record_k8slite, record_kubernetes
from tests.differential.statuses.comparison import add, differences
from tests.differential.statuses.recorder import stories


def main() -> int:
    parser = argparse.ArgumentParser(f"python -m {__package__}", description=__doc__)
    parser.add_argument("titles", nargs="*", metavar="STORY", help="default: all")
    parser.add_argument("--seed", type=int, default=0, help="decides k8slite's races")
    parser.add_argument(
        "--record",
        action="store_true",
        help="first record another run of etcd, kube-apiserver and kube-controller-manager",
    )
    arguments = parser.parse_args()
    logging.disable(logging.WARNING)  # the stories make controllers fail on purpose
    titles = arguments.titles or list(stories())
    if not stories().keys() >= {*titles}:
        parser.error(f"choose from {', '.join(stories())}")
    if arguments.record:
        try:
            add(*trio.run(record_kubernetes, titles))
        except BenchFailed as error:
            sys.exit(str(error))
    runs = record_k8slite(titles, arguments.seed)
    found = list(differences(runs))
    steps = sum(map(len, runs.values()))
    print(*found, f"{len(runs)} stories, {steps} steps, {len(found)} differences", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
