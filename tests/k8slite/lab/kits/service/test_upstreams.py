"""A pod behind a proxy, or a dependency's pod, is blamed only for errors that begin at its stop."""

import pytest

from k8slite.lab.journal import FaultStarted, Journal, Op
from k8slite.lab.journal.replies import Failure, Reply, error_text
from k8slite.lab.journal.service_records import ContainerStopping, PodTerminating, ServiceEndpoints
from k8slite.lab.kits.service.episodes import services_of
from k8slite.lab.kits.service.rules import Traffic
from k8slite.lab.kits.service.upstreams import Upstreams


def endpoints(t, name, *numbers):
    pods = [f"default/{name}-{number}" for number in numbers]
    return ServiceEndpoints(t, f"default/{name}", len(pods), pods)


def rollout(name, sleep):
    """The Service's first pod is deleted at 10 s, and exits right after its sleep."""
    pod = f"default/{name}-1"
    step = {"maintenance": {"task": "rolling-restart", "propagationDelay": "2s"}}
    return [
        FaultStarted(4, 1, "maintenance", "", [pod], step=step),
        endpoints(10, name, 2),
        PodTerminating(10, pod),
        *([ContainerStopping(10, pod, "c", "sleep")] if sleep else []),
        ContainerStopping(10 + sleep, pod, "c", "signal", grace=30),
        ContainerStopping(10.2 + sleep, pod, "c", "exit"),
    ]


def causes(records, times, status=502, via="default/proxy", latency=0.01, **options):
    error = error_text("failed", Reply(Failure.STATUS, status))
    ops = [Op(t, t, t + latency, "http", "request", "fail", error=error) for t in times]
    ops = [op.delivered_to(None if via else "default/web-1", reused=True) for op in ops]
    journal = Journal([*(endpoints(0, name, 1) for name in ("web", "db", "proxy")), *records, *ops])
    traffic = Traffic(
        journal, services_of(journal)["default/web"], ops, blames_others=True, **options
    )
    upstreams = Upstreams(traffic, via, blames_others=True)
    return {diagnosis.cause for op in ops for diagnosis in upstreams.causes(op)}


@pytest.mark.parametrize(
    ("sleep", "times", "latency", "expected"),
    [
        (0, [10.1, 11], 0.01, {"terminatingPod"}),
        (5, [15.1, 17, 19], 0.01, {"terminatingPod"}),
        (5, [9], 6.1, {"droppedRequests"}),
        (5, range(16, 40), 0.01, {"staleUpstream"}),
        (5, [25, 26], 0.01, set()),
        (5, range(6, 40), 0.01, set()),
    ],
)
def test_a_gateway_error_is_explained_by_the_pod_that_stopped(sleep, times, latency, expected):
    assert causes(rollout("web", sleep), times, latency=latency) == expected


@pytest.mark.parametrize(
    ("times", "latency", "cause"),
    [([10.3], 3, "terminatingPod"), ([9.7, 12.6], 0.4, "droppedRequests")],
)
def test_the_stops_of_two_pods_are_told_apart(times, latency, cause):
    second = [r._replace(t=r.t + 2.9, pod="default/web-2") for r in rollout("web", 0)[2:]]
    assert causes([*rollout("web", 0), *second], times, latency=latency) == {cause}


@pytest.mark.parametrize(
    ("times", "latency", "cause"),
    [
        ([44.8, 45.1, 45.3], 0.3, "ignoredSigterm"),
        ([45.1], 0.01, "ignoredSigterm"),
        ([14], 31, "gracePeriod"),
    ],
)
def test_more_time_is_not_advised_if_a_proxy_uses_a_pod_until_it_is_killed(times, latency, cause):
    killed = ContainerStopping(45, "default/web-1", "c", "exit", code=137)
    assert causes([*rollout("web", 5)[:-1], killed], times, latency=latency) == {cause}


def test_a_hook_that_dies_with_the_server_that_it_stopped_has_not_failed():
    pod = "default/web-1"
    hook = [
        ContainerStopping(10, pod, "c", "hook"),
        ContainerStopping(10, pod, "c", "hookFailed", code=137, text="exited with 137"),
    ]
    assert causes([*hook, *rollout("web", 0)], [10.1, 11]) == {"terminatingPod"}


def test_an_outage_of_the_proxy_is_not_blamed_on_the_service():
    down = [endpoints(9, "proxy"), endpoints(13, "proxy", 1)]
    assert causes([*rollout("web", 0), *down], [10.1, 11]) == {"noEndpoints"}


@pytest.mark.parametrize(
    ("sleep", "times", "expected"),
    [
        (0, [10.1, 11], {"terminatingPod"}),
        (5, [15.1], {"staleConnection"}),
        (5, range(16, 40), {"noReconnect"}),
        (5, [11], set()),
        (0, [1, 10.1], set()),
    ],
)
def test_an_error_during_a_dependencys_rollout_is_explained_by_its_pod(sleep, times, expected):
    assert causes(rollout("db", sleep), times, 500, via="") == expected


@pytest.mark.parametrize("is_down", [False, True])
def test_an_unrelated_service_that_stops_with_the_dependency_is_not_blamed(is_down):
    other = [endpoints(0, "other", 1), *rollout("other", 0)]
    other[1] = other[1]._replace(id=2)
    if is_down:
        other += [endpoints(10.05, "other"), endpoints(20, "other", 2)]
    records = [*rollout("db", 2.5), *other]
    assert causes(records, [12.6], 500, via="", needed=["default/db"]) == {"staleConnection"}
    if not is_down:
        assert causes(records, [12.6], 500, via="") == set()
