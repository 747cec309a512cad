"""A plugin's error at any extension point fails only that pod, and does not go unnoticed."""

import pytest
import trio

from k8slite.api.kinds import EVENTS, NODES, PODS
from k8slite.scheduler.framework import Action, PostFilterResult, QueueingHint, Rejection
from k8slite.scheduler.scheduler import Scheduler
from tests.k8slite.scheduler.objects import node, pod
from tests.k8slite.scheduler.test_outside import open_world
from tests.k8slite.scheduler.test_scheduler import where

PROFILE = {
    "plugins": {
        "multiPoint": {"enabled": [{"name": "Fragile"}], "disabled": [{"name": "DefaultBinder"}]},
        "queueSort": {"enabled": [{"name": "Fragile"}], "disabled": [{"name": "*"}]},
        "bind": {"enabled": [{"name": "Fragile"}, {"name": "DefaultBinder"}]},
    }
}


class Fragile:
    """Fails in the method `broken` for the pod "bad"."""

    name = "Fragile"

    def __init__(self, broken, failure):
        self.broken = broken
        self.failure = failure
        self.failed_at = []
        self.reserved = set()
        self.scoring = None
        self.refuses = broken in ("post_filter", "work", "hint")
        self.wakes = [QueueingHint("Node", Action.ADD, lambda pod, _: self.step("hint", pod))]

    def step(self, method, pod, result=None):
        if (method, pod.key) != (self.broken, "n/bad"):
            return result
        self.failed_at.append(trio.current_time())
        if isinstance(self.failure, Exception):
            raise self.failure
        return self.failure

    def pre_enqueue(self, pod):
        return self.step("pre_enqueue", pod)

    def sort_key(self, pod):
        return self.step("sort_key", pod, (0,))

    def pre_filter(self, pod, snapshot):
        return self.step("pre_filter", pod)

    def filter(self, state, pod, node):
        is_refused = self.refuses and pod.key == "n/bad"
        return self.step("filter", pod, Rejection(("no",)) if is_refused else None)

    async def post_filter(self, pod, failure):
        async def work():
            self.step("work", pod)

        return self.step("post_filter", pod, PostFilterResult("a", work=work))

    def pre_score(self, pod, snapshot, nodes):
        self.scoring = pod
        return self.step("pre_score", pod)

    def score(self, state, pod, node):
        return self.step("score", pod, 1)

    def normalize(self, scores):
        return self.step("normalize", self.scoring, scores)

    def reserve(self, pod, node):
        self.reserved.add(pod.key)
        return self.step("reserve", pod)

    def unreserve(self, pod, node_name):
        self.reserved.discard(pod.key)
        self.step("unreserve", pod)

    def permit(self, pod, node_name):
        is_refused = self.broken == "unreserve" and pod.key == "n/bad"
        return self.step("permit", pod, Rejection(("no",)) if is_refused else None)

    def needs_pre_bind(self, pod):
        return self.step("needs_pre_bind", pod, True)

    async def pre_bind(self, pod, node_name):
        self.step("pre_bind", pod)

    async def bind(self, pod, node_name):
        return self.step("bind", pod, False)

    def post_bind(self, pod, node_name):
        self.step("post_bind", pod)


def open_with(plugin, scheduler=None):
    return open_world({"profiles": [PROFILE]}, None, scheduler, Fragile=lambda *_: plugin)


def warnings(api):
    events = [event for event in api.all(EVENTS) if event["type"] == "Warning"]
    return [(event["involvedObject"]["name"], event["message"]) for event in events]


RETRIED = [
    ("pre_enqueue", "PreEnqueue", KeyError("team")),
    ("sort_key", "QueueSort", KeyError("team")),
    ("pre_filter", "PreFilter", AssertionError()),
    ("filter", "Filter", KeyError("team")),
    ("filter", "Filter", True),
    ("post_filter", "PostFilter", OSError("no file")),
    ("post_filter", "PostFilter", None),
    ("pre_score", "PreScore", ZeroDivisionError()),
    ("score", "Score", KeyError("team")),
    ("score", "Score", None),
    ("normalize", "NormalizeScore", None),
    ("reserve", "Reserve", KeyError("team")),
    ("permit", "Permit", Exception("plain")),
    ("needs_pre_bind", "PreBind", KeyError("team")),
    ("pre_bind", "PreBind", ExceptionGroup("tasks", [KeyError("team")])),
    ("bind", "Bind", KeyError("team")),
]


@pytest.mark.parametrize(("method", "point", "failure"), RETRIED)
async def test_a_failed_pod_is_retried_with_backoff_while_others_are_scheduled(
    method, point, failure, autojump_clock, unforeseen
):
    plugin = Fragile(method, failure)
    scheduler = Scheduler()
    async with open_with(plugin, scheduler) as (api, _):
        api.add(NODES, node("a", "1"))
        api.add(NODES, node("b", "1"))
        await trio.sleep(1)
        api.add(PODS, pod("bad", "1"))
        await trio.sleep(0.5)
        api.add(PODS, pod("good", "0"))
        await trio.sleep(20)
        assert [key for key, node_name in where(api).items() if node_name] == ["n/good"]
        assert plugin.reserved == {"n/good"}
        assert [round(at - plugin.failed_at[0]) for at in plugin.failed_at] == [0, 1, 3, 7, 15]
        assert any(on == "bad" and f'{point} plugin "Fragile"' in m for on, m in warnings(api))
        labels = f'extension_point="{point}",plugin="Fragile",profile="default-scheduler"'
        assert f"scheduler_plugin_errors_total{{{labels}}} 5" in scheduler.metrics.text()
        plugin.broken = ""
        plugin.refuses = False
        api.add(PODS, pod("large", "1"))
        await trio.sleep(11)
        assert all(where(api).values()), "the failed attempts have left nothing on the nodes"
    assert len(unforeseen) == 5
    unforeseen.clear()


@pytest.mark.parametrize(
    ("method", "point", "failure"),
    [
        ("unreserve", "Unreserve", KeyError("team")),
        ("post_bind", "PostBind", KeyError("team")),
        ("work", "PostFilter", KeyError("team")),
        ("hint", "QueueingHint", KeyError("team")),
        ("sort_key", "QueueSort", (None,)),
    ],
)
async def test_an_error_that_needs_no_retry_is_reported(
    method, point, failure, autojump_clock, unforeseen
):
    plugin = Fragile(method, failure)
    async with open_with(plugin) as (api, _):
        api.add(NODES, node("a"))
        for name in ("first", "bad", "second"):
            api.add(PODS, pod(name))
        await trio.sleep(1)
        api.add(NODES, node("b"))
        api.add(PODS, pod("later"))
        await trio.sleep(5)
        assert all(where(api)[f"n/{name}"] for name in ("first", "second", "later"))
        assert bool(where(api)["n/bad"]) == (method in ("post_bind", "sort_key"))
        assert any(f'{point} plugin "Fragile"' in message for _, message in warnings(api))
    assert unforeseen
    unforeseen.clear()


async def test_a_pod_that_the_scheduler_cannot_read_fails_alone(autojump_clock, unforeseen):
    async with open_world({}) as (api, _):
        api.add(NODES, node("a"))
        api.add(PODS, pod("bad", affinity={"podAffinity": 7}))
        api.add(PODS, pod("good"))
        await trio.sleep(1)
        assert where(api) == {"n/bad": "", "n/good": "a"}
        assert [on for on, _ in warnings(api)] == ["bad"]
    assert unforeseen
    unforeseen.clear()
