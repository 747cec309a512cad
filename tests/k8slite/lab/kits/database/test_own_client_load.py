"""A `database` load with a user's client, which knows only `setup`, `add` and `read`."""

import pytest

from k8slite.lab.checkers import judge
from k8slite.lab.journal import AppState, Journal
from k8slite.lab.workloads import NotReady
from raftkv.base.nursery import first_leaf
from tests.k8slite.lab.kits.database.test_members import PRIMARY, SUCCESSOR, Database
from tests.k8slite.lab.kits.history.applications import FAIL, OK


class Store(Database):
    """Each client uses its own pod, and followers refuse writes."""

    followers_read = True

    async def answer(self, client, op):
        assert op["f"] in ("setup", "add", "read")
        if op["f"] == "setup":
            return OK
        if op["f"] == "read":
            is_served = self.followers_read or client.pod == self.primary
            return {**OK, "value": sorted(self.sets[client.pod])} if is_served else FAIL
        client.environment["K8SLITE_DIRECT"] = "1"
        return await super().answer(client, op)

    def fail_over(self):
        super().fail_over()
        self.journal.write(AppState(self.journal.now() + 0.01, "db", (), [f"default/{SUCCESSOR}"]))

    async def before_fault(self, loads):
        self.lead(PRIMARY)
        await loads.before_fault()

    async def results(self):
        hooks = {"begin": Store.fail_over, "heal": Store.rejoin, "fault_seconds": 8}
        await self.run("database", failover="required", maxLoss=0, **hooks)
        verdict = judge(Journal(self.records))
        names = ("database", "failover/database", "members/database", "endpoints/database")
        return [verdict.check(name).result for name in names]


async def test_followers_may_refuse_writes(autojump_clock):
    assert await Store().results() == ["pass"] * 4


async def test_one_write_that_a_cut_off_leader_loses_fails(autojump_clock):
    assert (await Store(unfenced_writes=1).results())[0] == "fail"


async def test_a_client_that_cannot_read_beside_a_follower_is_told_so(autojump_clock):
    store = Store()
    store.followers_read = False
    with pytest.raises(BaseException) as raised:
        await store.results()
    error = first_leaf(raised.value)
    assert isinstance(error, NotReady)
    assert "beside a follower, read its copy" in str(error)
