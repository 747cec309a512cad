"""The dashboard's page and routes in Chromium. The tests play the cluster, and set its clock."""

import json
import threading
from types import SimpleNamespace

import attrs
import pytest
import trio

from k8slite.lab import journal as r
from k8slite.lab.faults.injection import Injection
from k8slite.lab.journal.verdict import Check, Result
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.tools.dashboard.feed import Feed
from k8slite.lab.tools.dashboard.routes import Routes
from k8slite.lab.world import WorldError
from raftkv.base.http import server
from tests.browser import open_browser
from tests.k8slite.lab.tools.dashboard.test_live import READY, ask
from tests.waiting import eventually

pytestmark = [pytest.mark.tool("chromium"), pytest.mark.slow]

MEMBERS = ("raftkv-1", "raftkv-2", "raftkv-3")


class Cluster:
    """Stands in for the observers, the nemesis and the load behind the routes."""

    def __init__(self):
        self.now = 1.0
        self.sampled_at = 1.0
        self.feed = Feed()
        self.url = ""
        self.token = None
        self.requested = []
        self.active = {}
        self.may_inject = True
        self.checks = []
        for name in ("apiserver-1", *MEMBERS):
            self.feed.add(r.Readiness(0, "component", name, "ready"))
        self.feed.add(r.Health(0, []))
        for record in self.samples():
            self.feed.add(record)

    def samples(self, leader="raftkv-1", term=1):
        roles = {name: "leader" if name == leader else "follower" for name in MEMBERS}
        return [r.Member(self.now, name, role, term) for name, role in roles.items()]

    def add(self, *records):
        trio.from_thread.run_sync(lambda: [*map(self.feed.add, records)], trio_token=self.token)

    async def begin(self, fault):
        self.requested.append(fault)
        while not self.may_inject:
            await trio.sleep(0.01)
        injection = Injection(id=len(self.requested), fault=fault, targets=("raftkv-1",))
        self.active[injection.id] = SimpleNamespace(id=injection.id, injection=injection)
        return SimpleNamespace(sent=fault, injection=injection)

    async def heal(self, faults):
        self.active.clear()

    async def check(self):
        if not self.checks:
            raise WorldError("there is nothing to check")
        self.now += 10
        checks = [self.checks.pop()]
        self.feed.add_round(self.now - 10, r.Journal([r.End(self.now)]), checks)
        return checks

    async def serve(self, stopped):
        routes = Routes(
            token="secret",
            cluster="local",
            named="",
            feed=self.feed,
            nemesis=self,
            now=lambda: self.now,
            sampled_at=lambda: self.sampled_at,
            template=attrs.evolve(Scenario(steps=()), apps=(SimpleNamespace(name="db", leader=1),)),
            check=self.check,
        )
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        async with listener, trio.open_nursery() as nursery:
            nursery.start_soon(server.serve, listener, routes.handle)
            self.token = trio.lowlevel.current_trio_token()
            self.url = f"http://127.0.0.1:{listener.socket.getsockname()[1]}/?token=secret"
            await trio.to_thread.run_sync(stopped.wait)
            nursery.cancel_scope.cancel()


@pytest.fixture(scope="module")
def browser():
    with open_browser() as opened:
        yield opened


@pytest.fixture
def cluster(browser):
    played = Cluster()
    stopped = threading.Event()
    thread = threading.Thread(target=trio.run, args=(played.serve, stopped))
    thread.start()
    try:
        eventually(lambda: played.url)
        browser.open(played.url)
        browser.enter("#target", "raft-leader")
        browser.wait(READY)
        yield played
        assert not [each for each in browser.problems if "status of 503" not in each]
    finally:
        stopped.set()
        thread.join()


def value(browser, field):
    return browser.evaluate(f"document.getElementById('{field}').value")


def outlined(browser):
    return browser.evaluate("[...document.querySelectorAll('.selected')].map(e => e.ariaLabel)")


def test_a_double_click_sends_one_request_whether_the_answer_is_slow_or_fast(browser, cluster):
    cluster.may_inject = False
    browser.click("[data-inject=kill]")
    browser.click("[data-inject=kill]")
    cluster.may_inject = True
    browser.wait_for_text("#answer", "Injected")
    browser.wait(READY)
    browser.click("[data-inject=kill]", count=2)
    browser.wait(READY)
    assert sum("/inject" in url for url in browser.requested) == 1


def test_the_server_repeats_an_active_fault_only_for_a_page_that_has_shown_it(browser, cluster):
    step = json.dumps({"kill": {"target": "raft-leader", "for": "5s"}})
    cluster.may_inject = False
    browser.click("[data-inject=kill]")
    eventually(lambda: cluster.requested)
    assert ask(cluster.url, "POST", "/inject", step=step, seen=9)[0] == 409
    cluster.may_inject = True
    browser.wait_for_text("#answer", "Injected")
    assert ask(cluster.url, "POST", "/inject", step=step)[0] == 409
    assert len(cluster.requested) == 1

    cluster.add(r.FaultStarted(1, 1, "kill", "kill raft-leader", ["raftkv-1"]))
    browser.wait_for_text(".faults", "kill")
    browser.wait(READY)
    browser.click("[data-inject=kill]")
    eventually(lambda: len(cluster.requested) == 2)


def test_the_outline_follows_the_role_in_the_target_field(browser, cluster):
    browser.click(".member.leader")
    assert (value(browser, "target"), outlined(browser)) == ("raft-leader", ["raftkv-1, leader"])
    cluster.add(*cluster.samples("raftkv-2", term=2))
    browser.wait_for_text(".member.leader", "raftkv-2")
    assert outlined(browser) == ["raftkv-2, leader"]
    browser.enter("#target", "raftkv-3")
    assert outlined(browser) == ["raftkv-3, follower"]


@pytest.mark.parametrize(
    ("now", "records", "shown"),
    [
        (9, [], "unknown The last status is 8s old."),
        (2, [r.FaultStarted(2, 1, "delay", "delay")], "unknown Waiting for a status"),
        (2, [r.RoleChanged(2, "raftkv-1", "follower", 1)], "not healthy the store cannot write"),
        (2, [r.FaultStarted(0.5, 1, "pause", "", ["apiserver-1"])], "not healthy apiserver-1 is"),
    ],
)
def test_an_earlier_status_does_not_make_the_cluster_healthy(browser, cluster, now, records, shown):
    browser.wait("!!document.querySelector('#health .pass')")
    cluster.now = now
    cluster.add(*records)
    browser.wait_for_text("#health", shown)
    cluster.now += 1
    cluster.add(r.FaultEnded(now, 1), r.RoleChanged(now + 1, "raftkv-1", "leader", 2))
    cluster.sampled_at = cluster.now
    browser.wait("!!document.querySelector('#health .pass')")


def test_a_long_health_line_has_a_tooltip_and_wraps_on_a_phone(browser, cluster):
    problem = "a member of the store does not answer, " * 9
    cluster.add(r.Health(1, [problem]))
    browser.wait(f"document.getElementById('health').title === {json.dumps(problem)}")
    browser.resize(375, 800)
    assert not browser.is_cut_off("#health")


def test_a_lost_write_stays_in_sight_after_later_checks_and_a_reload(browser, cluster):
    cluster.checks.append(Check("set", Result.FAIL, "db lost 744 writes"))
    browser.click("#check")
    browser.wait_for_text("#answer", "FAIL: db lost 744 writes (calls from 1s to 11s)")
    browser.wait_for_text("#findings", "FAIL")
    assert browser.text("#controls").count("lost 744") == 1

    browser.click("#check")
    browser.wait_for_text("#answer", "nothing to check")
    assert browser.text("#controls").count("lost 744") == 1

    cluster.checks.append(Check("set", Result.PASS, "no write was lost"))
    browser.click("#check")
    browser.wait_for_text("#answer", "PASS: no write was lost (calls from 11s to 21s)")
    assert browser.text("#controls").count("lost 744") == 1

    browser.open(cluster.url)
    browser.wait_for_text("#findings", "FAIL: db lost 744 writes")


def test_the_newest_failover_is_listed_first(browser, cluster):
    for term, (old, new) in enumerate([MEMBERS[:2], MEMBERS[1:]], 2):
        cluster.add(r.RoleChanged(term - 0.5, old, "leader", term - 1))
        cluster.add(r.RoleChanged(term, old, "follower", term))
        cluster.add(r.RoleChanged(term + 0.1, new, "leader", term))
    cluster.now = 5
    browser.wait("document.querySelectorAll('#failovers tbody tr').length === 2")
    assert "raftkv-2 → raftkv-3" in browser.text("#failovers tbody tr")


def test_the_command_follows_the_target_after_an_action(browser, cluster):
    browser.click("[data-inject=kill]")
    browser.wait_for_text("#answer", "Injected")
    browser.mouse("Moved", 0, 0)
    browser.enter("#target", "raftkv-3")
    browser.wait(READY)
    assert browser.text("#done code") == "k8slite chaos kill raftkv-3 --for 5s"


def test_choosing_a_link_or_a_member_keeps_the_typed_options(browser, cluster):
    browser.enter("#options", "by: 300ms, peers: [node-1, node-2], jitter: 5ms")
    browser.evaluate("document.querySelector('[data-peers]').focus()")
    browser.press("Enter")
    assert value(browser, "options") == "peers: control-plane-2, by: 300ms, jitter: 5ms"
    assert outlined(browser) == ["The link between control-plane-1 and control-plane-2"]
    browser.click(".member.leader")
    assert value(browser, "options") == "by: 300ms, jitter: 5ms"


def test_a_typed_duration_replaces_that_of_the_menu_and_a_wrong_option_is_named(browser, cluster):
    browser.enter("#options", "by: 300ms, variance: 50ms")
    browser.wait(READY)
    assert browser.text("#offers").startswith("unknown option 'variance'")
    browser.enter("#options", "for: 90s")
    browser.wait(READY)
    assert browser.evaluate("document.getElementById('for').disabled")
    browser.click("[data-inject=kill]")
    browser.wait_for_text("#answer", "Injected")
    assert [fault.seconds for fault in cluster.requested] == [90]
