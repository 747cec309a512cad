"""Our API server answers random CRDs, objects, policies and selectors as kube-apiserver did.

After changing the generator, delete `recorded.json.xz` and record it again with
`python -m tests.differential.generated tests/differential/generated/recorded.json.xz --seeds 1`.
"""

from __future__ import annotations

from contextlib import closing

import pytest
import trio

from k8slite.bench.servers import open_apiserver
from tests.differential.generated.cases import FAMILIES
from tests.differential.generated.transcript import RECORDED, describe, load, replay
from tests.differential.server import Server


@pytest.mark.long
@pytest.mark.slow
async def test_generated_cases_get_the_answers_of_kube_apiserver() -> None:
    cases = load(RECORDED)
    assert {case.family for case in cases} == set(FAMILIES)
    async with open_apiserver(1) as cluster:
        with closing(Server(cluster.api)) as server:
            different = await trio.to_thread.run_sync(list, replay(server, cases))
    assert not different, "\n".join(describe(*each) for each in different[:20])
