"""Leader election stays safe however slow a candidate's requests are. Times are simulated."""

import pytest
import trio
from attrs import evolve

from k8slite.client.leader import Decision, LeaderState, decide, next_lease
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.client.test_leader import Candidate


async def test_a_lease_ages_from_the_response_that_showed_its_renewal(autojump_clock):
    api = FakeApi()
    leader, standby = Candidate("a", api), Candidate("b", api)

    async def slow_get(*args, **options):
        del standby.link.get
        await trio.sleep_until(6.01)  # just after a renewal
        leader.link.cut = True
        return await api.get(*args, **options)

    standby.link.get = slow_get
    async with trio.open_nursery() as nursery:
        nursery.start_soon(leader.main)
        await trio.sleep(1.1)
        nursery.start_soon(standby.main)
        await trio.sleep(30)
        nursery.cancel_scope.cancel()
    assert standby.terms[0][0] >= 6 + leader.config.lease_seconds


async def test_the_first_renew_deadline_counts_from_the_request_for_the_lease(autojump_clock):
    api = FakeApi()
    leader = Candidate("a", api)

    async def slow_create(*args):
        lease = await api.create(*args)
        leader.link.cut = True
        await trio.sleep(4)
        return lease

    leader.link.create = slow_create
    with trio.move_on_after(20):
        await leader.main()
    assert leader.terms == [(4, leader.config.renew_seconds)]


def test_the_lease_duration_is_rounded_up():
    config = evolve(Candidate("a", None).config, lease_seconds=10.4, renew_seconds=10.3)
    assert next_lease(config, Decision.CREATE, None, "")["spec"]["leaseDurationSeconds"] == 11


def lease_of(holder, version="1"):
    spec = {"holderIdentity": holder, "leaseDurationSeconds": 15, "leaseTransitions": 3}
    return {"metadata": {"resourceVersion": version}, "spec": spec}


@pytest.mark.parametrize(("now", "decision"), [(24.99, Decision.WAIT), (25, Decision.TAKE)])
def test_a_standby_waits_the_holders_whole_duration_after_the_last_change(now, decision):
    state = LeaderState()
    for version, at in (("1", 0), ("2", 10), ("2", 20)):
        state.observe(lease_of("a", version), at)
    assert decide(state, "b", state.seen, now, usual_seconds=5) is decision


@pytest.mark.parametrize(
    ("term", "decision"), [(2, Decision.WAIT), (3, Decision.RENEW), (4, Decision.WAIT)]
)
def test_a_leader_renews_only_its_own_term(term, decision):
    state = LeaderState(leading=True, transitions=term)
    state.observe(lease_of("a"), 0)
    assert decide(state, "a", state.seen, 1) is decision
