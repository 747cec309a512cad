"""Leader election stays safe however slow a candidate's requests are. Times are simulated."""

import pytest
import trio
from attrs import evolve

from k8slite.api.kinds import CONFIG_MAPS, LEASES
from k8slite.api.status import service_unavailable
from k8slite.client.leader import Decision, LeaderState, decide, next_lease, run_leader_elected
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.client.test_leader import KEY, Candidate
from tests.k8slite.client.world import MemoryHost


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


@pytest.mark.parametrize("decision", [Decision.RENEW, Decision.TAKE])
def test_only_a_takeover_begins_a_term_and_each_write_is_conditional(decision):
    old = lease_of("a", "7")
    new = next_lease(Candidate("b", None).config, decision, old, "now")
    is_taken = decision is Decision.TAKE
    assert (new["metadata"], old) == ({"resourceVersion": "7"}, lease_of("a", "7"))
    assert (new["spec"]["leaseTransitions"], "acquireTime" in new["spec"]) == (
        3 + is_taken,
        is_taken,
    )
    assert (new["spec"]["holderIdentity"], new["spec"]["renewTime"]) == ("b", "now")


@pytest.mark.parametrize(
    ("fields", "holder", "usual", "decision"),
    [
        ({}, "a", 15, Decision.TAKE),
        ({}, "a", 14, Decision.WAIT),
        ({"leads_until": 0.5}, "a", 14, Decision.TAKE),
        ({"leading": True, "transitions": 3}, "a", 14, Decision.RENEW),
        ({"leading": True, "transitions": 3}, "0", 15, Decision.WAIT),
        ({"leading": True, "transitions": 3}, "b", 15, Decision.WAIT),
        ({}, "", 15, Decision.TAKE),
    ],
)
def test_a_lease_is_taken_early_only_if_it_is_released_or_ones_own(fields, holder, usual, decision):
    state = LeaderState(**fields)
    state.observe(lease_of(holder), 0)
    assert decide(state, "a", state.seen, 1, usual) is decision


@pytest.mark.parametrize("times", [(10, 10, 2), (15, 2.4, 2), (15, 10, 0), (15, 10, -1)])
def test_the_renew_deadline_must_lie_between_the_retry_period_and_the_lease_duration(times):
    fields = dict(zip(("lease_seconds", "renew_seconds", "retry_seconds"), times, strict=True))
    with pytest.raises(ValueError, match="must be more"):
        evolve(Candidate("a", None).config, **fields)


@pytest.mark.parametrize(("usual", "times", "longer"), [(3, 2, 6), (3, 8, 15), (30, 2, 30)])
def test_a_longer_lease_keeps_its_margin_over_the_renew_deadline(usual, times, longer):
    config = evolve(Candidate("a", None).config, lease_seconds=usual, renew_seconds=usual * 0.9)
    config = config.lasting(times)
    assert (config.lease_seconds, config.renew_seconds) == pytest.approx((longer, longer * 0.9))


async def test_a_later_renew_deadline_counts_from_the_request_for_the_renewal(autojump_clock):
    api, sent = FakeApi(), []
    leader = Candidate("a", api)

    async def slow_update(*args):
        del leader.link.update
        sent.append(trio.current_time())
        lease = await api.update(*args)
        leader.link.cut = True
        await trio.sleep(4)
        return lease

    leader.link.update = slow_update
    with trio.move_on_after(30):
        await leader.main()
    assert leader.terms[0][1] == pytest.approx(sent[0] + leader.config.renew_seconds)
    assert leader.state.leads_until <= leader.terms[0][1]
    assert not leader.state.leading


async def test_a_lease_that_cannot_be_read_is_not_taken_for_missing(autojump_clock):
    api = FakeApi()
    api.fault = lambda verb, *_: service_unavailable("down") if verb == "get" else None
    candidate = Candidate("a", api)
    with trio.move_on_after(10):
        await candidate.main()
    assert (candidate.terms, api.all(LEASES)) == ([], [])


@pytest.mark.parametrize("change", [{"holderIdentity": "b"}, {"leaseTransitions": 9}])
@pytest.mark.parametrize("noticed", [False, True])
async def test_a_former_leader_never_releases_its_successors_lease(autojump_clock, change, noticed):
    api = FakeApi()
    leader = Candidate("a", api)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_once, leader)
        await trio.sleep(0.5)
        api.change(LEASES, KEY, lambda lease: lease["spec"].update(change))
        successors = api.read(LEASES, KEY)["spec"].copy()
        await trio.sleep(5 * noticed)
        nursery.cancel_scope.cancel()
    assert api.read(LEASES, KEY)["spec"] == successors


async def run_once(candidate):
    await run_leader_elected(candidate.link, MemoryHost(0), candidate.config, candidate.run)


async def test_a_lease_is_released_only_after_the_leaders_work_has_ended(autojump_clock):
    async def work(fenced):
        await fenced.create(CONFIG_MAPS, {"metadata": {"name": "a", "namespace": "n"}})
        await trio.sleep(30)
        holders.append(api.read(LEASES, KEY)["spec"]["holderIdentity"])

    api, holders = FakeApi(), []
    leader = Candidate("a", api)
    leader.run = work
    with trio.fail_after(40):
        await run_once(leader)
    assert [*holders, api.read(LEASES, KEY)["spec"]["holderIdentity"]] == ["a", ""]


def test_a_lease_without_transitions_is_in_term_zero():
    state = LeaderState(leading=True)
    state.observe({"metadata": {"resourceVersion": "1"}, "spec": {"holderIdentity": "a"}}, 0)
    assert decide(state, "a", state.seen, 1) is Decision.RENEW
    taken = next_lease(Candidate("b", None).config, Decision.TAKE, state.seen, "")
    assert taken["spec"]["leaseTransitions"] == 1
