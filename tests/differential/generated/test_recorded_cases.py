"""Our API server answers random CRDs, objects, policies and selectors as kube-apiserver did.

After changing the generator, delete `recorded.json.xz` and record it again with
`python -m tests.differential.generated tests/differential/generated/recorded.json.xz --seeds 2`.
"""

from __future__ import annotations

import random
from contextlib import closing

import pytest
import trio

from k8slite.bench.servers import open_apiserver
from tests.differential.generated.__main__ import run
from tests.differential.generated.cases import FAMILIES, REGRESSIONS, TRIALS
from tests.differential.generated.transcript import RECORDED, describe, load, replay
from tests.differential.generated.trials import Trial
from tests.differential.server import Server

OTHER_FAMILIES = tuple(family for family in FAMILIES if family not in TRIALS)


@pytest.mark.slow
@pytest.mark.real_clock
@pytest.mark.parametrize(
    "families",
    [
        pytest.param(TRIALS, id="objects"),
        pytest.param(OTHER_FAMILIES, id="others", marks=pytest.mark.long),
    ],
)
async def test_generated_cases_get_the_answers_of_kube_apiserver(families):
    cases = [case for case in load(RECORDED) if case.family in families]
    assert {case.family for case in cases} == set(families)
    async with open_apiserver(1) as cluster:
        with closing(Server(cluster.api)) as server:
            different = await trio.to_thread.run_sync(list, replay(server, cases))
    wrong = [
        describe(case, found)
        for case, found in different
        if case.family == "regressions" or not case.quirk(found)
    ]
    assert not wrong, "\n".join(wrong[:20])


def test_every_regression_is_recorded():
    recorded = [case.trial[1:] for case in load(RECORDED) if case.trial]
    for line in REGRESSIONS.read_text().splitlines():
        if line.startswith("["):
            assert Trial.loads(line)[1:] in recorded


@pytest.mark.campaign
@pytest.mark.real_clock
@pytest.mark.tool("kube-apiserver")
@pytest.mark.tool("etcd")
def test_fresh_schemas_get_the_answers_of_kube_apiserver(tmp_path):
    """Each run tries 1,000 new schemas. A failure prints the shrunken trials."""
    first = random.SystemRandom().randrange(10**6)
    print(f"the seeds begin at {first}")
    tally = trio.run(run, tmp_path / "answers.json.xz", range(first, first + 40), ["objects"])
    assert not tally.unexplained
    del tally.quirks["emptied by apply"]  # Kubernetes 1.36 answers as we do
    assert tally.quirks.total() <= tally.answers.total() / 100
