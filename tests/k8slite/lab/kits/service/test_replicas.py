"""A Service has recovered only when each of its ready pods serves again."""

import random

import pytest

from k8slite.lab.checkers.application.replicas import all_serve
from k8slite.lab.journal import LoadStarted, Op
from k8slite.lab.journal.service_records import TRACKS_PODS, ServiceEndpoints
from k8slite.lab.kits.service.checks import PODS_UNKNOWN
from tests.k8slite.lab.journals import judged

A, B = "default/web-1", "default/web-2"


def serving(pod_of, fails=lambda op: False, ready=(A, B)):
    def change(record):
        if isinstance(record, LoadStarted) and record.load == "http":
            return record._replace(options={"service": "default/web", TRACKS_PODS: True})
        if isinstance(record, Op) and record.load == "http":
            op = record.delivered_to(pod_of(round(record.t * 20)))
            return op._replace(outcome="fail" if fails(op) else "ok", error="status 500")
        return record

    endpoints = ServiceEndpoints(0, "default/web", len(ready), ready)
    return judged(endpoints, change=change).check("serving/http")


@pytest.mark.parametrize(("ready", "result"), [((A, B), "fail"), ((B,), "pass")])
def test_a_broken_ready_pod_fails_although_it_gets_few_requests(ready, result):
    check = serving(lambda n: B if n % 20 else A, lambda op: op.pod == A and op.t > 5, ready)
    assert (check.result, "web-1 did not serve again" in check.text) == (result, result == "fail")


def test_a_pass_says_which_pods_were_not_seen_to_serve():
    assert serving(lambda n: A if n % 2 else B).caveat == ""
    assert serving(lambda n: A).caveat == "1 of 2 ready pods got no request after healing"
    assert serving(lambda n: None, lambda op: 5 < op.t < 6).caveat == PODS_UNKNOWN


def request(pod, is_ok=True):
    return Op(0, 0, 0, "http", "request", "ok" if is_ok else "fail").delivered_to(pod)


def test_the_runner_waits_for_each_pod_but_not_forever():
    assert not all_serve([request(A)] * 20, [A, B], 10)
    assert all_serve([request(A), request(B)] * 10, [A, B], 10)
    assert all_serve([request(A)] * 40, [A, B], 10)
    assert not all_serve([request(B, False), *[request(A)] * 400], [A, B], 10)


@pytest.mark.parametrize("pod", [A, None])
def test_a_lucky_streak_among_failures_is_no_recovery(pod):
    rng = random.Random(1)
    ops = [request(pod, rng.random() > 0.25) for _ in range(800)]
    assert not any(all_serve(ops[:count], [A], 10) for count in range(800))
    assert all_serve([*ops, *[request(pod)] * 50], [A], 10)


def test_many_flawless_pods_need_no_streak_each():
    pods = [f"default/web-{number}" for number in range(50)]
    assert all_serve([*map(request, pods)] * 4, pods, 10)
    assert not all_serve([*map(request, pods[1:])] * 5, pods, 10)
