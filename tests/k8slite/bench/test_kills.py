"""`k8slite bench kills` counts what happened, here in a simulation."""

import pytest

from k8slite.apiserver.store.raftkv import RaftkvStore
from k8slite.bench.kills import measure

pytestmark = pytest.mark.slow


@pytest.mark.long
def test_kills_of_the_leader_cost_no_write():
    found = measure(2, 20, simulate=True)
    assert found["kills"] == 2
    assert found["writes"] > 40
    assert (found["errors"], found["lost"], found["doubled"]) == (0, 0, 0)


@pytest.mark.long
def test_a_write_that_is_applied_twice_is_counted(monkeypatch):
    commit = RaftkvStore.commit

    async def twice(self, writes, given=()):
        revision = await commit(self, writes, given)
        if b'"v7"' in (writes[0].value or b""):
            return await commit(self, [writes[0]._replace(expected=revision)], given)
        return revision

    monkeypatch.setattr(RaftkvStore, "commit", twice)
    assert measure(1, 20, simulate=True)["doubled"] == 1
