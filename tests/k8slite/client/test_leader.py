"""Leader election: one leader at a time, takeovers, releases, the deadline."""

from __future__ import annotations

import itertools
from collections.abc import Callable

import pytest
import trio
from attrs import evolve

from k8slite.api.fencing import Claim
from k8slite.api.kinds import CONFIG_MAPS, LEASES, Kind
from k8slite.api.status import ApiError, service_unavailable
from k8slite.client.api import Api
from k8slite.client.leader import (
    Decision,
    LeaderElectionConfig,
    LeaderState,
    next_lease,
    run_leader_elected,
)
from raftkv.base.starvation import stretching
from tests.k8slite.client.fake_api import Claimed, FakeApi
from tests.k8slite.client.world import MemoryHost

KEY = "kube-system/manager"
STAMP, LATER_STAMP = "2023-11-14T22:13:20.000000Z", "2023-11-14T22:13:21.000000Z"


class Link:
    """A candidate's connection to the fake API, which can be cut."""

    def __init__(self, api: FakeApi) -> None:
        self.api = api
        self.cut = False

    def claiming(self, claim: Claim) -> Claimed:
        return Claimed(self, claim)

    def __getattr__(self, attribute: str) -> Callable[..., object]:
        call: Callable[..., object] = getattr(self.api, attribute)
        if attribute == "watch":
            return call  # an open watch just receives nothing; only requests hang

        async def guarded(*args: object, **kwargs: object) -> object:
            if self.cut:
                await trio.sleep_forever()
            return await call(*args, **kwargs)  # type: ignore[misc]  # every call here is async

        return guarded


class Candidate:
    def __init__(self, identity: str, api: FakeApi) -> None:
        self.link = Link(api)
        self.config = LeaderElectionConfig(name="manager", identity=identity)
        self.state = LeaderState()
        self.terms: list[tuple[float, float]] = []
        self.scope = trio.CancelScope()
        self.running = False
        self.begins_for = 0.0

    async def main(self) -> None:
        with self.scope:
            while True:
                await run_leader_elected(
                    self.link,  # type: ignore[arg-type]  # a proxy of the fake
                    MemoryHost(ord(self.config.identity)),
                    self.config,
                    self.run,
                    self.state,
                )

    async def run(self, api: Api) -> None:
        began = trio.current_time()
        self.running = True
        try:
            if self.begins_for:
                await self._begin()
            await trio.sleep_forever()
        finally:
            self.running = False
            self.terms.append((began, trio.current_time()))

    async def _begin(self) -> None:
        """Work so long that no response is processed meanwhile."""
        self.link.cut = True
        try:
            await trio.sleep(self.begins_for)
        finally:
            self.link.cut = False


async def test_the_lease_has_kubernetes_fields(autojump_clock: trio.testing.MockClock) -> None:
    api = FakeApi()
    one = Candidate("a", api)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.main)
        await trio.sleep(1)
        spec = api.read(LEASES, KEY)["spec"]
        assert spec == {
            "holderIdentity": "a",
            "leaseDurationSeconds": 15,
            "acquireTime": "2023-11-14T22:13:20.000000Z",
            "renewTime": "2023-11-14T22:13:20.000000Z",
            "leaseTransitions": 0,
        }
        await trio.sleep(5)
        renewed = api.read(LEASES, KEY)["spec"]
        assert renewed["renewTime"] == "2023-11-14T22:13:24.000000Z"
        assert renewed["acquireTime"] == spec["acquireTime"]
        one.scope.cancel()
    assert api.read(LEASES, KEY)["spec"]["holderIdentity"] == "", "released on a clean exit"
    assert api.read(LEASES, KEY)["spec"]["leaseDurationSeconds"] == 1


async def test_a_released_lease_is_taken_at_once(autojump_clock: trio.testing.MockClock) -> None:
    api = FakeApi()
    one, two = Candidate("a", api), Candidate("b", api)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.main)
        await trio.sleep(1)
        nursery.start_soon(two.main)
        await trio.sleep(20)
        assert (one.running, two.running) == (True, False)
        one.scope.cancel()
        await trio.sleep(4)
        assert (one.running, two.running) == (False, True)
        assert api.read(LEASES, KEY)["spec"]["leaseTransitions"] == 1
        assert two.state.transitions == 1
        two.scope.cancel()


async def test_a_lease_is_released_after_a_write_that_its_holder_did_not_see(
    autojump_clock: trio.testing.MockClock,
) -> None:
    api = FakeApi()
    one = Candidate("a", api)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.main)
        await trio.sleep(1)
        api.change(LEASES, KEY, lambda lease: lease["metadata"].update(labels={"late": "write"}))
        one.scope.cancel()
    assert not api.read(LEASES, KEY)["spec"].get("holderIdentity")


async def test_a_cut_off_leader_stops_before_the_next_one_starts(
    autojump_clock: trio.testing.MockClock,
) -> None:
    api = FakeApi()
    one, two = Candidate("a", api), Candidate("b", api)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.main)
        await trio.sleep(1)
        nursery.start_soon(two.main)
        await trio.sleep(10)
        one.link.cut = True
        await trio.sleep(30)
        assert two.running
        one.link.cut = False
        await trio.sleep(30)
        assert not one.running, "the old leader is a candidate again"
        nursery.cancel_scope.cancel()
    assert one.terms[0][1] < two.terms[0][0]
    assert two.terms[0][0] - one.terms[0][1] < 10


async def test_the_log_says_why_each_election_began(autojump_clock, caplog):
    caplog.set_level("INFO", "k8slite.client.leader")
    api = FakeApi()
    one, two = Candidate("a", api), Candidate("b", api)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.main)
        await trio.sleep(1)
        nursery.start_soon(two.main)
        one.link.cut = True
        await trio.sleep(30)
        one.link.cut = False
        await trio.sleep(10)
        two.scope.cancel()
        await trio.sleep(10)
        nursery.cancel_scope.cancel()
    first, lost, second, third = (m.split("reason=")[1] for m in caplog.messages if "reason=" in m)
    assert first == "the Lease does not exist"
    assert lost.startswith("no renewal has succeeded for 10")
    assert second.startswith("a has not renewed the Lease for 1")
    assert third == "its last holder has released the Lease"


async def test_errors_shorter_than_the_deadline_cost_nothing(
    autojump_clock: trio.testing.MockClock,
) -> None:
    api = FakeApi()
    one = Candidate("a", api)

    def down(verb: str, kind: Kind, key: str) -> BaseException | None:
        return service_unavailable("down")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.main)
        for _ in range(5):
            await trio.sleep(10)
            api.fault = down
            await trio.sleep(5)
            api.fault = None
        assert one.running
        assert not one.terms
        one.scope.cancel()


async def test_a_usurped_lease_ends_the_term_at_the_next_renewal(
    autojump_clock: trio.testing.MockClock,
) -> None:
    api = FakeApi()
    one = Candidate("a", api)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.main)
        await trio.sleep(1)
        api.change(LEASES, KEY, lambda o: o["spec"].update(holderIdentity="z"))
        await trio.sleep(3)
        assert not one.running
        assert api.read(LEASES, KEY)["spec"]["holderIdentity"] == "z", "not ours to release"
        nursery.cancel_scope.cancel()


async def test_a_lease_that_somebody_deletes_ends_the_term(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """Writes would be refused, as they are conditional on a Lease that no longer exists."""
    api = FakeApi()
    one = Candidate("a", api)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(one.main)
        await trio.sleep(1)
        api.remove(LEASES, KEY)
        await trio.sleep(6)
        assert len(one.terms) == 1
        assert one.running
        assert api.read(LEASES, KEY)["spec"]["holderIdentity"] == "a"
        nursery.cancel_scope.cancel()


async def test_what_a_killed_process_had_sent_comes_too_late_for_its_successor_of_the_same_name(
    autojump_clock: trio.testing.MockClock,
) -> None:
    api = FakeApi()
    first, second = Candidate("a", api), Candidate("a", api)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(first.main)
        await trio.sleep(1)
        old = api.claiming(Claim("kube-system", "manager", first.state.transitions, "a"))
        first.link.cut = True  # it cannot release the Lease
        first.scope.cancel()
        await trio.sleep(3)
        nursery.start_soon(second.main)
        await trio.sleep(3)
        assert second.running, "it need not wait for its own lease to run out"
        with pytest.raises(ApiError, match="leads no more"):
            await old.create(CONFIG_MAPS, {"metadata": {"name": "late", "namespace": "n"}})
        nursery.cancel_scope.cancel()


async def test_where_beginning_takes_longer_than_a_lease_somebody_gets_through_it(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """Controllers list and plan everything at first, which delays renewals on busy machines."""
    api = FakeApi()
    pair = Candidate("a", api), Candidate("b", api)
    async with trio.open_nursery() as nursery:
        for one in pair:
            one.config = evolve(one.config, lease_seconds=2.0, renew_seconds=1.4, retry_seconds=0.4)
            one.begins_for = 5.0
            nursery.start_soon(one.main)
        await trio.sleep(100)
        (leader,) = (one for one in pair if one.running)
        assert len(leader.terms) < 5
        assert api.read(LEASES, KEY)["spec"]["leaseDurationSeconds"] == 2, "as configured again"
        nursery.cancel_scope.cancel()


async def test_only_one_leads_at_any_time(autojump_clock: trio.testing.MockClock) -> None:
    api = FakeApi()
    host = MemoryHost(7)
    candidates = [Candidate(c, api) for c in "abc"]
    async with trio.open_nursery() as nursery:
        for candidate in candidates:
            nursery.start_soon(candidate.main)
        for _ in range(100):
            candidate = host.rng.choice(candidates)
            candidate.link.cut = not candidate.link.cut
            await trio.sleep(host.rng.random() * 20)
            assert sum(c.running for c in candidates) <= 1
        nursery.cancel_scope.cancel()
    terms = sorted(term for c in candidates for term in c.terms)
    assert len(terms) > 3
    assert all(a[1] <= b[0] for a, b in itertools.pairwise(terms))


def test_times_that_cannot_work_are_refused() -> None:
    with pytest.raises(ValueError, match="must be more than"):
        LeaderElectionConfig(name="x", identity="a", lease_seconds=5, renew_seconds=10)


def short(identity: str, api: FakeApi) -> Candidate:
    candidate = Candidate(identity, api)
    candidate.config = evolve(candidate.config, lease_seconds=5, renew_seconds=4, retry_seconds=0.5)
    return candidate


async def test_a_starved_leader_outlasts_slow_renewals_until_it_has_recovered(
    autojump_clock: trio.testing.MockClock,
) -> None:
    api, factor = FakeApi(), [8.0]
    one, two = short("a", api), short("b", api)
    async with trio.open_nursery() as nursery:
        with stretching(lambda: factor[0]):
            nursery.start_soon(one.main)
        await trio.sleep(1)
        nursery.start_soon(two.main)
        assert api.read(LEASES, KEY)["spec"]["leaseDurationSeconds"] == 15
        one.link.cut = True
        await trio.sleep(6)
        one.link.cut = False
        await trio.sleep(20)
        assert (one.running, two.running, one.terms) == (True, False, [])
        # From now on it may have written the usual duration, so it must stop within that.
        factor[0], one.link.cut = 1.0, True
        await trio.sleep(6)
        assert not one.running
        nursery.cancel_scope.cancel()


async def test_a_restarted_leader_leaves_a_lengthened_lease_to_the_standby(
    autojump_clock: trio.testing.MockClock,
) -> None:
    api = FakeApi()
    one, two, restarted = short("a", api), short("b", api), short("a", api)
    async with trio.open_nursery() as nursery:
        with stretching(lambda: 8.0):
            nursery.start_soon(one.main)
        await trio.sleep(1)
        nursery.start_soon(two.main)
        one.link.cut = True
        await trio.sleep(8)
        nursery.start_soon(restarted.main)
        await trio.sleep(20)
        assert (two.running, restarted.running, restarted.terms) == (True, False, [])
        nursery.cancel_scope.cancel()


class SlowLink(Link):
    """Delays each read on its way to the API server by `seconds`."""

    seconds = 0.0

    async def get(self, *args, **kwargs):
        await trio.sleep(self.seconds)
        return await self.api.get(*args, **kwargs)


@pytest.mark.parametrize("delay", [1.5, 3, 4.9])
async def test_a_slow_read_does_not_make_a_standby_take_the_lease_early(autojump_clock, delay):
    api = FakeApi()
    holder, standby = Candidate("a", api), Candidate("b", api)
    standby.link = SlowLink(api)
    async with trio.open_nursery() as nursery:
        await api.create(LEASES, next_lease(holder.config, Decision.CREATE, None, STAMP))
        standby.link.seconds = delay
        nursery.start_soon(standby.main)
        await trio.sleep(delay - 0.01)
        standby.link.seconds = 0
        await api.update(
            LEASES, next_lease(holder.config, Decision.RENEW, api.read(LEASES, KEY), LATER_STAMP)
        )
        await trio.sleep(holder.config.lease_seconds)
        assert not standby.running
        await trio.sleep(2 * standby.config.retry_seconds)
        assert standby.running
        nursery.cancel_scope.cancel()


def test_a_lease_lasts_at_least_as_long_as_its_holder_believes():
    config = LeaderElectionConfig(
        name="manager", identity="a", lease_seconds=2.4, renew_seconds=2.3, retry_seconds=1
    )
    assert next_lease(config, Decision.CREATE, None, STAMP)["spec"]["leaseDurationSeconds"] == 3
