"""Events: counted when repeated, combined when similar, dropped when too many."""

from __future__ import annotations

from typing import Any

import trio

from k8slite.api.kinds import EVENTS
from k8slite.api.meta import Obj, name
from k8slite.client.events import (
    BURST,
    OUTBOX_EVENTS_MAX,
    EventCorrelator,
    EventRecorder,
    open_event_recorder,
)
from tests.k8slite.client.fake_api import FakeApi
from tests.k8slite.client.world import EPOCH, MemoryHost

POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "p", "namespace": "n", "uid": "u", "resourceVersion": "5"},
}


def event(message: str, pod: str = "p") -> Obj:
    return {
        "metadata": {"namespace": "n"},
        "involvedObject": {"kind": "Pod", "namespace": "n", "name": pod, "uid": "u"},
        "type": "Normal",
        "reason": "R",
        "message": message,
        "source": {"component": "c"},
    }


async def test_the_same_event_is_counted(autojump_clock: trio.testing.MockClock) -> None:
    api = FakeApi()
    async with open_event_recorder(api, MemoryHost(), "scheduler") as recorder:
        for _ in range(3):
            recorder.event(POD, "Warning", "FailedScheduling", "0/1 nodes are available")
            await trio.sleep(1)
        [written] = api.all(EVENTS)
        assert written["count"] == 3
        assert written["firstTimestamp"] == "2023-11-14T22:13:20Z"
        assert written["lastTimestamp"] == "2023-11-14T22:13:22Z"
        assert written["involvedObject"] == {
            "kind": "Pod",
            "apiVersion": "v1",
            "name": "p",
            "namespace": "n",
            "uid": "u",
            "resourceVersion": "5",
        }
        assert written["source"] == {"component": "scheduler"}
        assert name(written) == f"p.{int(EPOCH * 1e9):x}"
        api.remove(EVENTS, f"n/{name(written)}")
        recorder.event(POD, "Warning", "FailedScheduling", "0/1 nodes are available")
        await trio.sleep(1)
        assert len(api.all(EVENTS)) == 1, "an event that has expired is written anew"


def test_similar_events_are_combined() -> None:
    correlator = EventCorrelator()
    written = [correlator.observe(event(f"try {i}"), i) for i in range(15)]
    assert all(w is not None for w in written)
    messages = [w[0]["message"] for w in written if w]
    assert messages[8] == "try 8"
    assert messages[9] == "(combined from similar events): try 9"
    assert messages[14] == "(combined from similar events): try 14"
    assert [w[1] for w in written if w] == [False] * 10 + [True] * 5
    assert written[14] is not None
    assert written[14][0]["count"] == 6


def test_a_noisy_source_is_silenced_about_that_object_only() -> None:
    correlator = EventCorrelator()
    told = [correlator.observe(event("same"), 0.0) for _ in range(BURST + 5)]
    assert [t is None for t in told] == [False] * BURST + [True] * 5
    assert correlator.observe(event("same", pod="q"), 0.0) is not None
    assert correlator.observe(event("same"), 301.0) is not None


def test_failed_probes_do_not_silence_the_event_about_the_kill() -> None:
    correlator = EventCorrelator()
    for _ in range(2 * BURST):
        correlator.observe({**event("Liveness probe failed"), "type": "Warning"}, 0.0)
    assert correlator.observe(event("Container web failed liveness probe"), 0.0) is not None


def test_a_new_warning_is_not_silenced_but_endless_ones_are() -> None:
    correlator = EventCorrelator()
    for _ in range(BURST):
        correlator.observe({**event("same"), "type": "Warning", "reason": "Other"}, 0.0)
    told = [correlator.observe({**event(f"no {i}"), "type": "Warning"}, 0.0) for i in range(100)]
    assert [t is not None for t in told] == [True] * 10 + [False] * 90


async def test_when_the_outbox_is_full_events_are_dropped_and_counted() -> None:
    recorder = EventRecorder(FakeApi(), MemoryHost(), "c")
    for _ in range(OUTBOX_EVENTS_MAX + 3):
        recorder.event(POD, "Normal", "R", "m")
    assert recorder.dropped == 3


async def test_a_backlog_is_written_in_batches_with_the_original_times(
    autojump_clock: trio.testing.MockClock,
) -> None:
    class SlowApi(FakeApi):
        async def create(self, *arguments: Any, **options: Any) -> Obj:
            await trio.sleep(1)
            return await super().create(*arguments, **options)

    api = SlowApi()
    async with open_event_recorder(api, MemoryHost(), "c") as recorder:
        for number in range(3000):
            recorder.event_for({"kind": "Pod", "name": f"p{number // 2}"}, "Normal", "R", "m")
        await trio.sleep(200)
    written = [(each["count"], each["lastTimestamp"]) for each in api.all(EVENTS)]
    assert written == [(2, "2023-11-14T22:13:20Z")] * 1500
