"""CRD names and conditions stay true while three API servers race to write them."""

import json
from contextlib import AsyncExitStack

import pytest
import trio

import netsim
from k8slite.api.kinds import CUSTOM_RESOURCE_DEFINITIONS as CRDS
from k8slite.api.meta import condition_is, get_condition, name
from k8slite.client.client import open_client
from tests.differential.statuses.player import definition
from tests.k8slite.apiserver.replicas import start_replicas

WORDS = ("yak", "rat", "pig", "owl", "hen", "eel")


def simulate(scenario):
    """Run `scenario` with a client for each server."""

    async def main(world):
        async with AsyncExitStack() as stack:
            apis = [
                await stack.enter_async_context(open_client(config, world.host("user")))
                for config in await start_replicas(world)
            ]
            with trio.fail_after(60):
                await scenario(apis)

    netsim.run(0, main)


async def create_together(apis, group, **names):
    async with trio.open_nursery() as nursery:
        for number, word in enumerate(WORDS):
            nursery.start_soon(apis[number % 3].create, CRDS, definition(group, word, **names))


async def discovered(api, group):
    body = json.loads((await api.raw("GET", f"/apis/{group}/v1")).body)
    return {each["name"]: each.get("shortNames") for each in body["resources"]}


def test_distinct_names_never_conflict():
    async def scenario(apis):
        async with apis[0].watch(CRDS, bookmarks=False) as events:
            await create_together(apis, "zoo.io")
            for _ in range(2 * len(WORDS)):
                event, crd = await anext(events)
                assert event == "ADDED" or condition_is(crd, "Established"), crd["status"]

    simulate(scenario)


@pytest.mark.long
@pytest.mark.parametrize("names", [{"shortNames": ["pet"]}, {"kind": "Pet"}])
def test_a_contested_name_has_one_holder_and_passes_on(names):
    async def scenario(apis):
        for group in (f"zoo{number}.io" for number in range(5)):
            await create_together(apis, group, **names)
            for _ in range(2):
                await trio.sleep(1)
                crds = [c for c in (await apis[0].list(CRDS)).items if name(c).endswith(group)]
                (holder,) = [crd for crd in crds if condition_is(crd, "Established")]
                for crd in crds:
                    message = get_condition(crd, "NamesAccepted")["message"]
                    assert crd is holder or message.lower().startswith('"pet')
                await apis[0].delete(CRDS, name(holder))

    simulate(scenario)


def test_every_server_lists_an_established_crd():
    async def scenario(apis):
        async with apis[0].watch(CRDS, bookmarks=False) as events:
            for number in range(12):
                await apis[0].create(CRDS, definition("zoo.io", f"pet{number}"))
                while not condition_is((await anext(events))[1], "Established"):
                    pass
                assert f"pet{number}s" in await discovered(apis[1 + number % 2], "zoo.io")

    simulate(scenario)


def test_a_refused_name_is_not_served():
    async def scenario(apis):
        for word in ("ant", "bee"):
            await apis[0].create(CRDS, definition("zoo.io", word, shortNames=[word[0]]))
        await trio.sleep(1)
        await apis[0].patch(CRDS, "bees.zoo.io", None, {"spec": {"names": {"shortNames": ["a"]}}})
        await trio.sleep(1)
        assert await discovered(apis[1], "zoo.io") == {"ants": ["a"], "bees": ["b"]}

    simulate(scenario)
