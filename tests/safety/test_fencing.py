"""A former leader cannot write."""

from unittest.mock import AsyncMock, Mock

import pytest
import trio

from k8slite.api.fencing import LEADERSHIP_LOST, Claim
from k8slite.api.kinds import CONFIG_MAPS, LEASES
from k8slite.api.status import ApiError
from k8slite.apiserver.registry.verbs import commits, fencing
from k8slite.client.client import ClientConfig, open_client
from k8slite.client.errors import Unreachable
from k8slite.client.fence import Fenced
from k8slite.client.leader import LeaderState
from raftkv.base.linux.host import OsHost
from tests.k8slite.apiserver.support import ADMIN, open_test_apiserver
from tests.safety.cache import Cache

SPEC = {"holderIdentity": "b", "leaseTransitions": 2}
CLAIM = Claim("default", "boss", 2, "b")


@pytest.mark.parametrize("verb", ["create", "update", "patch", "delete", "delete_collection"])
async def test_a_takeover_between_the_check_and_the_commit_stops_the_write(verb, monkeypatch):
    claimed = commits.claimed

    async def check_and_lose(call):
        conditions = await claimed(call)
        monkeypatch.undo()
        await client.patch(LEASES, "boss", "default", {"spec": {"holderIdentity": "c"}})
        return conditions

    def named(name):
        return {"metadata": {"name": name, "namespace": "default"}}

    arguments = {
        "create": [named("late")],
        "update": [named("kept") | {"data": {"a": "b"}}],
        "delete_collection": ["default"],
        "patch": ["kept", "default", {"data": {"a": "b"}}],
        "delete": ["kept", "default"],
    }
    async with open_test_apiserver() as server:
        config = ClientConfig(endpoints=server.addresses, token=ADMIN)
        async with open_client(config, OsHost("test")) as client:
            await client.create(LEASES, named("boss") | {"spec": SPEC})
            await client.create(CONFIG_MAPS, named("kept"))
            monkeypatch.setattr(commits, "claimed", check_and_lose)
            with pytest.raises(ApiError) as refused:
                await getattr(client.claiming(CLAIM), verb)(CONFIG_MAPS, *arguments[verb])
            assert (refused.value.code, refused.value.reason) == (409, LEADERSHIP_LOST)


def test_a_claim_needs_exactly_the_holder_and_the_term():
    claims = [Claim("default", "boss", term, holder) for term in (1, 2, 3) for holder in "abc"]
    assert [each for each in claims if each.holds({"spec": SPEC})] == [CLAIM]


@pytest.mark.parametrize("verb", ["create", "update", "patch", "delete", "delete_collection"])
async def test_no_write_is_sent_after_the_renew_deadline(verb, autojump_clock):
    api = AsyncMock()
    write = getattr(Fenced(api, LeaderState(leads_until=5)), verb)
    await write()
    for _ in range(2):
        await trio.sleep(5)
        with pytest.raises(Unreachable):
            await write()
    assert getattr(api, verb).call_count == 1


async def test_no_write_is_sent_once_the_server_has_refused_the_claim(autojump_clock):
    api = AsyncMock()
    api.create.side_effect = [ApiError(409, why, "") for why in ("Conflict", LEADERSHIP_LOST)]
    fenced = Fenced(api, LeaderState(leads_until=5))
    for error in (ApiError, Unreachable, Unreachable):
        with pytest.raises(error):
            await fenced.create()


async def test_another_claim_does_not_lift_the_renew_deadline(autojump_clock):
    api = Mock(claiming=Mock(return_value=AsyncMock()))
    fenced = Fenced(api, LeaderState(leads_until=5)).claiming(CLAIM)
    await fenced.create()
    await trio.sleep(5)
    with pytest.raises(Unreachable):
        await fenced.create()
    api.claiming.assert_called_once_with(CLAIM)


def test_a_claim_survives_its_header_and_a_lease_without_transitions_is_in_term_zero():
    claim = Claim("n", "boss", 0, "a b/c%20")
    assert Claim.decode(claim.encode()) == claim
    assert claim.holds({"spec": {"holderIdentity": claim.holder}})
    assert not claim.holds({})


def call_with(header, cache):
    return Mock(request=Mock(header=lambda _: header), context=Mock(watch_cache=cache))


@pytest.mark.parametrize(
    ("header", "code"),
    [("default/gone 2 b", 409), ("other/boss 2 b", 409), ("default/boss x b", 400), ("b", 400)],
)
async def test_a_claim_that_cannot_be_checked_refuses_the_write(header, code):
    cache = Cache()
    cache.wait_fresh = AsyncMock()
    cache.put(LEASES, "default", "boss", spec=SPEC)
    with pytest.raises(ApiError) as refused:
        await fencing.claimed(call_with(header, cache))
    assert refused.value.code == code


async def test_a_stale_cache_does_not_depose_a_new_leader():
    async def catch_up():
        cache.put(LEASES, "default", "boss", spec=SPEC)
        cache.cache(LEASES).get("default", "boss").revision = 7

    cache = Cache()
    cache.wait_fresh = catch_up
    ((key, revision),) = await fencing.claimed(call_with(CLAIM.encode(), cache))
    assert (key.endswith(b"/default/boss"), revision) == (True, 7)


def test_each_fenced_write_is_reported_to_the_lease_checker(monkeypatch):
    monkeypatch.setattr(fencing, "report", report := Mock())
    for header in ("", CLAIM.encode()):
        fencing.report_write(call_with(header, None), 7)
    fields = {"lease": "default/boss", "holder": "b", "revision": 7, "transitions": 2}
    report.assert_called_once_with("leaseWrite", **fields)
