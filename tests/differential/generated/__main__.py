"""Compare our API server with kube-apiserver on random CRDs, objects, policies and selectors.

The answers of kube-apiserver are saved in FILE. If FILE exists, it is replayed instead, and
kube-apiserver is not needed. `-` marks what only kube-apiserver said, and `+` what only ours did.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from contextlib import closing
from pathlib import Path

import trio

from k8slite.bench.servers import open_apiserver, open_kubernetes
from raftkv.bench.processes import BenchFailed
from tests.differential.__main__ import options_like_ours
from tests.differential.generated.cases import FAMILIES
from tests.differential.generated.transcript import describe, load, record, replay, save
from tests.differential.server import Server

MUTATING_POLICIES = (
    "--feature-gates=MutatingAdmissionPolicy=true",
    "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
)


async def generate(file: Path, seeds: range, families: list[str]) -> None:
    async with open_kubernetes(1, (), [*options_like_ours(), *MUTATING_POLICIES]) as kubernetes:
        with closing(Server(kubernetes.api)) as theirs:
            save(file, record(theirs, seeds, families))


async def compare(file: Path, families: list[str]) -> int:
    """Print the differences, and return their number."""
    cases = [case for case in load(file) if case.family in families]
    different: Counter[str] = Counter()
    async with open_apiserver(1) as k8slite:
        with closing(Server(k8slite.api)) as ours:
            for case, found in replay(ours, cases):
                different[case.family] += 1
                print(describe(case, found))
    for family, count in Counter(case.family for case in cases).items():
        print(f"{family}: {different[family]} of {count} answers differ")
    return different.total()


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.differential.generated", description=__doc__)
    parser.add_argument("file", type=Path, metavar="FILE")
    parser.add_argument("--first", type=int, default=0, help="the first seed (default: 0)")
    parser.add_argument("--seeds", type=int, default=4, help="the number of seeds (default: 4)")
    parser.add_argument("--only", nargs="+", choices=FAMILIES, default=[*FAMILIES])
    given = parser.parse_args()
    try:
        if not given.file.exists():
            trio.run(
                generate, given.file, range(given.first, given.first + given.seeds), given.only
            )
        return min(trio.run(compare, given.file, given.only), 1)
    except BenchFailed as error:
        sys.exit(str(error))


if __name__ == "__main__":
    sys.exit(main())
