"""Compare our API server with kube-apiserver on random CRDs, objects, policies and selectors.

The answers of kube-apiserver are saved in FILE. If FILE exists, it is replayed instead, and
kube-apiserver is not needed. `-` marks what only kube-apiserver said, and `+` what only ours did.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from contextlib import AsyncExitStack, closing
from pathlib import Path
from typing import NamedTuple

import trio

from k8slite.bench.servers import open_apiserver, open_kubernetes
from raftkv.bench.processes import BenchFailed
from tests.differential.__main__ import options_like_ours
from tests.differential.generated.cases import FAMILIES
from tests.differential.generated.transcript import describe, load, record, replay, save, shrink
from tests.differential.server import Server

MUTATING_POLICIES = (
    "--feature-gates=MutatingAdmissionPolicy=true",
    "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
)
SHRUNKEN_MAX = 20


class Tally(NamedTuple):
    """The numbers of answers and of unexplained differences by family, and of each quirk."""

    answers: Counter[str]
    unexplained: Counter[str]
    quirks: Counter[str]


async def run(file: Path, seeds: range, families: list[str]) -> Tally:
    """Print the differences that no quirk explains. They are shrunken unless FILE is replayed."""
    async with AsyncExitStack() as stack:
        theirs = None
        if not await trio.Path(file).exists():
            options = [*options_like_ours(), *MUTATING_POLICIES]
            kubernetes = await stack.enter_async_context(open_kubernetes(1, (), options))
            theirs = stack.enter_context(closing(Server(kubernetes.api)))
            save(file, record(theirs, seeds, families))
        k8slite = await stack.enter_async_context(open_apiserver(1))
        ours = stack.enter_context(closing(Server(k8slite.api)))
        cases = [case for case in load(file) if case.family in families]
        tally = Tally(Counter(case.family for case in cases), Counter(), Counter())
        for case, found in replay(ours, cases):
            if quirk := case.quirk(found):
                tally.quirks[quirk] += 1
                continue
            tally.unexplained[case.family] += 1
            is_shrunken = theirs is not None and tally.unexplained.total() <= SHRUNKEN_MAX
            shown = shrink(theirs, ours, case, found) if is_shrunken else (case, found)
            print(describe(*shown), flush=True)
        return tally


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.differential.generated", description=__doc__)
    parser.add_argument("file", type=Path, metavar="FILE")
    parser.add_argument("--first", type=int, default=0, help="the first seed (default: 0)")
    parser.add_argument("--seeds", type=int, default=4, help="the number of seeds (default: 4)")
    parser.add_argument("--only", nargs="+", choices=FAMILIES, default=[*FAMILIES])
    given = parser.parse_args()
    try:
        tally = trio.run(run, given.file, range(given.first, given.first + given.seeds), given.only)
    except BenchFailed as error:
        sys.exit(str(error))
    for family, count in tally.answers.items():
        print(f"{family}: {count} answers, {tally.unexplained[family]} unexplained differences")
    for quirk, count in tally.quirks.most_common():
        print(f"known quirk, {quirk}: {count} differences")
    return bool(tally.unexplained)


if __name__ == "__main__":
    sys.exit(main())
