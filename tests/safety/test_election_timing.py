"""When a candidate reads, renews and gives up its Lease. Times are simulated."""

from itertools import pairwise
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from k8slite.api.fencing import Claim
from k8slite.api.kinds import CONFIG_MAPS, LEASES
from k8slite.api.status import service_unavailable
from k8slite.client import leader
from k8slite.client.errors import Unreachable
from k8slite.client.fence import Fenced
from k8slite.client.leader import Decision, LeaderElectionConfig, LeaderState
from raftkv.base.postponing import excusing
from raftkv.base.starvation import stretching
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.client.test_leader import KEY, Link
from tests.k8slite.client.world import MemoryHost

SHORT = {"lease_seconds": 3, "renew_seconds": 2, "retry_seconds": 0.5}


class Election:
    """One candidate, and the time, verb and lease duration of each request that it sends."""

    def __init__(self, **times):
        self.api, self.state, self.requests, self.delay = FakeApi(), LeaderState(), [], 0
        self.config = LeaderElectionConfig(name="manager", identity="a", **times)
        self.link, self.host = Link(self.api), MemoryHost()
        self.host.rng = Mock(random=lambda: 0.5)
        for verb in ("get", "create", "update"):
            setattr(self.link, verb, self._recording(verb))

    def _recording(self, verb):
        async def send(kind, target, *args, **options):
            is_cached = options.get("resource_version") == "0"
            detail = is_cached if verb == "get" else target["spec"]["leaseDurationSeconds"]
            self.requests.append((round(trio.current_time(), 3), verb, detail))
            await trio.sleep(self.delay)
            return await getattr(self.api, verb)(kind, target, *args, **options)

        return send

    def times_of(self, wanted):
        return [at for at, verb, _ in self.requests if verb == wanted]

    def held_by(self, holder, seconds=15):
        spec = {"holderIdentity": holder, "leaseDurationSeconds": seconds, "leaseTransitions": 3}
        self.api.add(
            LEASES, {"metadata": {"name": "manager", "namespace": "kube-system"}, "spec": spec}
        )

    async def lead(self, seconds, then=None):
        """Lead for some time, or until the Lease is lost. `then` is called on winning."""

        async def work(fenced):
            self.fenced, self.began = fenced, trio.current_time()
            if then:
                then()
            try:
                await trio.sleep(seconds)
            finally:
                self.ended = trio.current_time()

        with trio.fail_after(seconds + 60):
            await leader.run_leader_elected(self.link, self.host, self.config, work, self.state)


def test_the_default_times_are_those_of_kubernetes_and_cannot_be_changed_later():
    config = LeaderElectionConfig(name="manager", identity="a")
    assert (config.lease_seconds, config.renew_seconds, config.retry_seconds) == (15, 10, 2)
    with pytest.raises(AttributeError):
        config.renew_seconds = 20


def test_times_that_only_just_decrease_are_allowed():
    Election(lease_seconds=0.131, renew_seconds=0.13, retry_seconds=0.1)
    Election(lease_seconds=2.42, renew_seconds=2.41, retry_seconds=2)
    for times in ({"lease_seconds": 9}, {"retry_seconds": 9}):
        with pytest.raises(ValueError, match="must be more"):
            Election(**times)


def test_a_lease_is_never_lengthened_beyond_fifteen_seconds():
    config = Election(lease_seconds=1, renew_seconds=0.8, retry_seconds=0.2).config
    assert config.lasting(99).lease_seconds == 15


def test_a_new_candidate_has_no_term_and_may_create_the_lease():
    assert LeaderState() == LeaderState(False, 0, 0, "", None, 0, 1)
    assert leader.decide(LeaderState(), "a", None, 0) is Decision.CREATE


def test_a_lease_without_a_duration_or_a_holder_protects_nobody():
    state = LeaderState()
    for version, spec, holder in (("2", {"holderIdentity": "b"}, "b"), ("1", {}, "")):
        state.observe({"metadata": {"resourceVersion": version}, "spec": spec}, int(version))
        assert (state.holder, state.changed_at) == (holder, int(version))
        assert leader.decide(state, "a", state.seen, int(version)) is Decision.TAKE
        assert (leader.decide(state, "a", state.seen, int(version) - 0.5) is Decision.WAIT) == bool(
            holder
        )


async def test_a_leader_renews_each_retry_period_without_reading(autojump_clock):
    election = Election()
    await election.lead(5)
    renewals = [(2, "update", 15), (4, "update", 15), (5, "update", 1)]
    assert election.requests == [(0, "get", False), (0, "create", 15), *renewals]


async def test_renewals_begin_on_a_beat_that_all_leaders_share(autojump_clock):
    election = Election()
    await trio.sleep(0.5)
    await election.lead(6, then=lambda: setattr(election, "delay", 0.25))
    assert election.times_of("update")[:3] == [2, 4, 6]


@pytest.mark.parametrize(("delay", "period"), [(0.75, 2.25), (1, 3), (2, 10 / 3)])
async def test_slow_renewals_leave_pauses_for_fenced_writes(autojump_clock, delay, period):
    election = Election()
    await election.lead(12, then=lambda: setattr(election, "delay", delay))
    periods = [b - a for a, b in pairwise(election.times_of("update")[:3])]
    assert periods == pytest.approx([period] * 2, abs=0.01)


async def test_a_leader_retries_each_period_and_stops_at_its_renew_deadline(autojump_clock):
    def fail():
        election.api.fault = lambda *_: service_unavailable("down")

    election = Election(renew_seconds=9)
    await trio.sleep(100)
    await election.lead(30, then=fail)
    assert election.times_of("update") == [102, 104, 106, 108, 109]
    assert election.ended == election.state.leads_until == 109
    with pytest.raises(Unreachable):
        await election.fenced.create(CONFIG_MAPS, {})


async def test_a_request_that_hangs_leaves_time_for_another_and_never_blocks_the_exit(
    autojump_clock,
):
    election = Election(renew_seconds=9)
    await election.lead(30, then=lambda: setattr(election, "delay", 99))
    assert (election.times_of("update"), trio.current_time()) == ([2, 6.5, 9], 11)


async def test_a_renewal_that_conflicts_is_repeated_on_the_new_version(autojump_clock):
    election = Election()
    await election.lead(3, then=lambda: election.api.change(LEASES, KEY, lambda _: None))
    assert election.requests[2:5] == [(2, "update", 15), (2, "get", False), (2, "update", 15)]
    assert (election.ended, election.state.transitions) == (3, 0)


async def test_a_cancelled_leader_releases_its_lease_even_if_it_has_changed(autojump_clock):
    election = Election()
    with trio.move_on_after(1):
        await election.lead(9, then=lambda: election.api.change(LEASES, KEY, lambda _: None))
    assert election.api.read(LEASES, KEY)["spec"]["holderIdentity"] == ""


async def test_a_standby_with_slow_reads_still_looks_just_after_each_beat(autojump_clock):
    election = Election()
    election.held_by("b")
    election.delay = 0.5
    with trio.move_on_after(3):
        await election.lead(0)
    assert election.times_of("get") == [0, 2.2]


async def test_rounding_errors_do_not_shorten_a_doubled_lease(autojump_clock):
    election = Election(lease_seconds=1.9, renew_seconds=1.5, retry_seconds=0.5)
    election.state.patience = 3
    await election.lead(0)
    assert election.state.patience == 6


async def test_only_a_leader_warns_of_failed_requests(autojump_clock, caplog):
    def fail():
        election.api.fault = lambda *_: service_unavailable("down")

    caplog.set_level("INFO", leader.__name__)
    election = Election()
    await election.lead(3, then=fail)
    with trio.move_on_after(3):
        await election.lead(0)
    assert [each.levelname for each in caplog.records].count("WARNING") == 1


async def test_a_standby_waits_on_the_cache_but_takes_over_only_after_a_quorum_read(autojump_clock):
    election = Election()
    election.held_by("b", seconds=5)
    await trio.sleep(1)
    await election.lead(0)
    # It first joins the beat of a living holder, and then waits with jitter.
    waiting = [(1, "get", False), *((at, "get", True) for at in (2.2, 4.4, 6.6))]
    assert election.requests[:-1] == [*waiting, (6.6, "get", False), (6.6, "update", 15)]


async def test_a_stale_cache_does_not_make_a_standby_take_a_renewed_lease(autojump_clock):
    async def get(*args, resource_version):
        if resource_version == "0":
            return election.state.seen
        return election.api.change(LEASES, KEY, lambda _: None)

    election = Election()
    election.held_by("b", seconds=1)
    election.link.get = get
    with trio.move_on_after(20):
        await election.lead(0)
    assert election.requests == []


async def test_a_leaders_writes_claim_its_term_and_its_takeover_is_reported_once(
    autojump_clock, monkeypatch
):
    monkeypatch.setattr(leader, "report", report := Mock())
    election = Election()
    election.held_by("")
    election.link.claiming = Mock()
    await election.lead(5)
    election.link.claiming.assert_called_once_with(Claim("kube-system", "manager", 4, "a"))
    reason = "its last holder has released the Lease"
    report.assert_called_once_with("leaseSought", lease=KEY, candidate="a", reason=reason)


async def test_each_short_term_doubles_the_next_lease_until_a_term_lasts(autojump_clock):
    election, durations = Election(**SHORT), []
    for seconds in (1, 14.9, 1, 1, 15, 16, 1):
        await election.lead(seconds, then=lambda: durations.append(election.requests[-1][2]))
    assert durations == [3, 6, 12, 15, 15, 3, 3]


async def test_a_lengthened_lease_returns_to_normal_after_five_lease_durations(autojump_clock):
    election = Election(**SHORT)
    election.state.patience = 2
    await trio.sleep(100)
    await election.lead(20)
    updates = {at: seconds for at, verb, seconds in election.requests if verb == "update"}
    assert [updates[at] for at in (100.5, 115, 115.5, 119.5)] == [6, 6, 3, 3]


async def test_a_starved_leader_writes_a_longer_lease_and_renews_it_less_often(autojump_clock):
    election = Election(**SHORT)
    with stretching(lambda: 4):
        await election.lead(5)
    assert election.requests[1:4] == [(0, "create", 12), (2, "update", 12), (4, "update", 12)]


async def test_a_standby_that_becomes_starved_takes_over_with_a_longer_lease(autojump_clock):
    election = Election(**SHORT)
    election.held_by("b", seconds=3)
    with stretching(lambda: 4 if trio.current_time() > 1 else 1):
        await election.lead(0)
    assert election.requests[-2][1:] == ("update", 12)


async def test_an_unanswered_renewal_with_a_shorter_lease_shortens_the_term(autojump_clock):
    election = Election(**SHORT)
    await trio.sleep(100)
    with stretching(lambda: 4 if trio.current_time() < 101 else 1):
        await election.lead(30, then=lambda: setattr(election, "delay", 99))
    assert election.requests[2] == (102, "update", 3)
    assert election.ended == election.state.leads_until == 104


async def test_a_new_process_that_may_not_resume_waits_for_its_predecessors_lease(autojump_clock):
    election = Election(resumes=False, releases=False)
    election.held_by("a")
    await election.lead(1)
    assert 15 <= election.began <= 17.4
    assert election.state.seen["spec"]["holderIdentity"] == "a"
    assert 1 not in [seconds for _, verb, seconds in election.requests if verb == "update"]


async def test_a_candidate_resumes_a_lease_that_it_won_without_hearing_so(autojump_clock):
    async def create_unanswered(kind, lease):
        await election.api.create(kind, lease)
        raise Unreachable("the answer was lost")

    election = Election(resumes=False)
    election.link.create = create_unanswered
    await election.lead(0)
    assert election.began <= 2.4


async def test_an_excused_leader_keeps_its_term_and_its_usual_lease(autojump_clock):
    election = Election()
    with excusing(lambda _: True):
        await election.lead(50, then=lambda: setattr(election, "delay", 12))
    assert election.ended == 50
    assert {seconds for at, verb, seconds in election.requests if 0 < at < 50} == {15}


async def test_an_overdue_leader_cannot_write_and_stops_when_the_excuse_ends(autojump_clock):
    async def write_late():
        await trio.sleep(10)
        with pytest.raises(Unreachable):
            await election.fenced.create(CONFIG_MAPS, {"metadata": {"name": "late"}})

    election = Election()
    with excusing(lambda _: trio.current_time() < 30):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(write_late)
            await election.lead(99, then=lambda: setattr(election, "delay", 99))
    assert election.ended == 30


@pytest.mark.parametrize(("holder", "least"), [("b", 30), ("a", 0), ("", 0)])
async def test_a_standby_waits_only_for_an_excused_holder(holder, least, autojump_clock):
    election = Election()
    election.held_by(holder)
    with excusing(lambda _: trio.current_time() < 30):
        await election.lead(0)
    assert least <= election.began <= least + 2.4


@pytest.mark.parametrize("verb", ["get", "list"])
async def test_a_former_leader_may_still_read(verb):
    api = AsyncMock(watch=Mock())
    fenced = Fenced(api, LeaderState())
    assert await getattr(fenced, verb)(LEASES, a=1) == getattr(api, verb).return_value
    assert fenced.watch(LEASES, a=1) == api.watch.return_value
    for each in (getattr(api, verb), api.watch):
        each.assert_called_once_with(LEASES, a=1)
