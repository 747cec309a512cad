"""Typed messages: their bytes, which other releases read, and what is refused."""

from __future__ import annotations

import json
import math

import attrs
import pytest

from k8slite.cluster.control_socket import control, requests
from k8slite.cluster.control_socket.messages import Request, as_line, parse
from k8slite.cluster.settings.spec import ClusterSpec


@attrs.frozen
class Part:
    names: tuple[str, ...]
    shares: dict[str, float]


@attrs.frozen
class Nested(Request[Part]):
    op = "nested"
    parts: tuple[Part, ...] = ()
    spec: ClusterSpec | None = None
    seconds: float | None = None
    seed: int | None = None


@pytest.mark.parametrize(
    ("request_", "line"),
    [
        (requests.Stop(), '{"op": "stop"}'),
        (requests.Status(memory=False), '{"op": "status", "memory": false}'),
        (requests.Observe(), '{"op": "observe"}'),
        (requests.Resize(3, 2), '{"op": "resize", "control_planes": 3, "nodes": 2}'),
        (requests.Restart("raftkv-1"), '{"op": "restart", "component": "raftkv-1"}'),
        (requests.ReplaceMember("raftkv-1"), '{"op": "replace-member", "component": "raftkv-1"}'),
        (requests.ForceQuorum(), '{"op": "force-quorum"}'),
        (Nested(seconds=math.inf), '{"op": "nested", "parts": [], "seconds": null}'),
    ],
)
def test_requests_have_the_bytes_that_running_supervisors_understand(request_, line):
    assert as_line(request_) == line.encode() + b"\n"
    assert parse(json.loads(line), [type(request_)]) == request_


def test_nested_values_come_back_and_unknown_keys_are_ignored():
    sent = Nested((Part(("a",), {"b": 0.5, "c": math.inf}),), ClusterSpec(nodes=7), 2)
    assert parse({**json.loads(as_line(sent)), "seed": None, "later": 1}, [Nested]) == sent
    assert sent.read_answer({"names": ["x"], "shares": {}}) == Part(("x",), {})
    assert requests.Stop().read_answer({"stopping": True}) is None


@pytest.mark.parametrize(
    ("message", "words"),
    [
        ({"op": "resize", "nodes": 1}, "resize needs the field control_planes"),
        ({"op": "resize", "control_planes": True, "nodes": 1}, "resize.control_planes cannot be"),
        ({"op": "resize", "control_planes": 1, "nodes": None}, "resize.nodes cannot be None"),
        ({"op": "nested", "parts": [{"names": "a", "shares": {}}]}, "parts.names cannot be 'a'"),
        ({"op": "nested", "seconds": "1"}, "nested.seconds cannot be '1'"),
        ({"op": ["fly"]}, "unknown request"),
        ({}, "unknown request None"),
    ],
)
async def test_a_wrong_request_is_refused_before_its_function_runs(message, words):
    with pytest.raises(control.Refused, match=words):
        await control.route({requests.Resize: pytest.fail, Nested: pytest.fail})(message)
