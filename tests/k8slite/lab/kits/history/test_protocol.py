"""The operations `setup` and `leader`, and the answer `gone`."""

import contextlib

import pytest
import trio

from k8slite.grammar.fields import Invalid
from k8slite.lab.suites.shared.contract import scenario_of
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.workloads import NotReady
from k8slite.lab.workloads.application.load import ApplicationLoad
from k8slite.lab.workloads.application.status import Probe
from raftkv.base.nursery import first_leaf, open_background
from tests.k8slite.lab.kits.history.applications import FAIL, OK, Application

GONE = {"type": "gone", "error": "stream not found"}


def with_topic(refusals):
    """An application that serves nothing until a `setup` has succeeded."""
    setups = []

    async def answer(app, client, op):
        if op["f"] == "setup":
            setups.append((client.pod, op["value"], client.environment["K8SLITE_LOAD"]))
            return OK if len(setups) > refusals else {**FAIL, "error": "no peers yet"}
        return None if len(setups) > refusals else GONE

    return Application(answer), setups


@pytest.mark.parametrize("is_required", [False, True])
async def test_setup_is_repeated_beside_the_next_pod_until_it_succeeds(
    autojump_clock, monkeypatch, is_required
):
    monkeypatch.setattr(ApplicationLoad, "needs_setup", is_required)
    app, setups = with_topic(refusals=2)
    assert (await app.run("set")).result == "pass"
    name = app.processes[-1].environment["K8SLITE_LOAD"]
    pods = 3 if is_required else 0
    assert setups == [("db-0", pods, name), ("db-1", pods, name), ("db-2", pods, name)]


@pytest.mark.parametrize("is_required", [False, True])
async def test_a_setup_that_keeps_failing_is_quoted(autojump_clock, monkeypatch, is_required):
    monkeypatch.setattr(ApplicationLoad, "needs_setup", is_required)
    with pytest.raises(BaseException) as raised:
        await with_topic(refusals=10**6)[0].run("set")
    error = first_leaf(raised.value)
    assert isinstance(error, NotReady)
    assert "no peers yet" in str(error)


@pytest.mark.parametrize("habit", ["ignores", "hangs", "exits", "babbles", "refuses", "writes"])
async def test_a_client_need_not_know_setup(autojump_clock, habit):
    async def program(client):
        async with contextlib.aclosing(client.operations()) as operations:
            async for op in operations:
                await trio.sleep(0.002)
                if op["f"] != "setup":
                    await client.print(app.honest(client, op))
                elif habit == "hangs":
                    await trio.sleep_forever()
                elif habit == "exits":
                    return 1
                elif habit == "writes":
                    await client.print(app.honest(client, {**op, "f": "add"}))
                elif habit != "ignores":
                    await client.print("what?" if habit == "babbles" else FAIL)
        return 0

    app = Application(program=program)
    assert (await app.run("set")).result == "pass"


@pytest.mark.parametrize("kind", ["set", "queue", "register"])
async def test_data_that_stays_gone_fails_with_the_servers_words(autojump_clock, kind):
    async def answer(app, client, op):
        return GONE if app.is_faulty or app.is_healed else None

    check = await Application(answer).run(kind, is_dead=True)
    assert (check.result, check.cause) == ("fail", "lost")
    assert "the data no longer exists: stream not found" in check.text
    if kind == "set":
        counts = {each.name: each.value for each in check.measurements}
        assert counts["lost"] == counts["acknowledged"] > 0


async def test_data_that_is_gone_only_while_the_servers_recover_is_not_lost(autojump_clock):
    async def answer(app, client, op):
        return GONE if (app.is_faulty or app.is_healed) and app.journal.now() < 40 else None

    assert (await Application(answer).run("set")).result == "pass"


@pytest.mark.parametrize(
    ("value", "leads"),
    [
        (True, True), (False, False), (None, False), ("db-1", True), ("db-10", False),
        ("rabbit@db-1.db.default.svc", True), ("192.0.2.1:9092", True), ("192.0.2.11", False),
    ],
)  # fmt: skip
async def test_a_pod_leads_if_its_client_says_so_or_names_it(autojump_clock, value, leads):
    async def answer(app, client, op):
        assert (op, client.environment["K8SLITE_LOAD"]) == ({"f": "leader"}, "topic")
        return {**OK, "value": value}

    app = Application(answer)
    pod = PodInfo.of((await app.list()).items)[1]
    async with open_background() as app.nursery:
        probe = Probe(app, {"K8SLITE_LOAD": "topic"}, app.nursery)
        async with contextlib.aclosing(probe):
            assert (await probe.ask_if_leader(pod)).value is leads


@pytest.mark.parametrize(
    ("load", "message"),
    [([], "needs a load of db"), ([{"set": {"client": "etcd"}}], "{database: etcd}")],
)
def test_a_client_rule_needs_a_client_that_can_answer(load, message):
    apps = [{"name": "db", "pods": "default/app=db", "leader": {"client": True}}]
    spec = {"apps": apps, "load": load, "steps": [{"wait": "1s"}]}
    with pytest.raises(Invalid, match=message):
        scenario_of("rule", spec)
