"""Crash loops and DNS outages, from made-up observations and simulated processes."""

from __future__ import annotations

import socket

import pytest
import trio
from dns import message, rcode

from k8slite.cluster.health import dns
from k8slite.cluster.health.crashes import CrashHistory, HelperCrashes
from k8slite.cluster.health.verdict import judge, own_reasons
from tests.k8slite.cluster.test_health import halt, observed
from tests.k8slite.cluster.test_killing import kill, node


@pytest.mark.parametrize(
    ("runs", "uptime", "is_loop"),
    [
        ([1, 1], 0, False),
        ([900, 1, 1], 3, True),
        ([900, 1, 1], 5, False),
        ([40, 40, 40], 45, True),
        ([40, 40, 40], 60, False),
        ([1, 1, 70], 0, False),
        ([5, None, None], None, True),
        ([5, None, None], 0, False),
    ],
)
def test_a_crash_loop_lasts_until_the_process_has_outlived_its_recent_runs(runs, uptime, is_loop):
    history = CrashHistory()
    for each in runs:
        history.add(each, "boom")
    assert history.loop_error(uptime) == ("boom" if is_loop else "")


def test_crash_loops_of_running_components_and_of_helpers_are_named():
    helpers = HelperCrashes()
    for now in (1, 2, 3):
        helpers.add("publish", now, "one")
    assert not helpers.loops(8)
    status = observed() | {"crash_loops": helpers.loops(4)}
    status["components"]["raftkv-2"]["crash_loop"] = "two"
    status["components"]["kubelet-1"]["status"]["crash_loops"] = {"containerd": "three"}
    assert judge(status).reasons == [
        "publish is crash-looping: one",
        "raftkv-2 is crash-looping: two",
        "kubelet-1's containerd is crash-looping: three",
    ]


async def test_kills_by_chaos_are_no_crash_loop_but_failures_are(
    tmp_path, monkeypatch, autojump_clock
):
    async with node(tmp_path, monkeypatch, cleaning=0) as (supervisor, _):
        child = supervisor.children["proxy-1"]
        for _ in range(4):
            await kill(supervisor)
            await trio.sleep(1)
        assert not child.crashes.loop_error(child.uptime)
        for _ in range(3):
            child.process.error = "OSError: boom"
            child.process.end(3)
            await child.changed.wait()
            await trio.sleep(child.pause + 1)
        assert child.state == "running"
        assert child.crashes.loop_error(child.uptime) == "OSError: boom"


def test_the_cause_at_the_end_of_a_long_error_is_shown():
    words = f"DiskFailed: cannot write {'/long' * 90}: No space left on device"
    (reason,) = judge(halt(observed(), "crashed", "raftkv-2", words=words)).reasons
    assert reason.endswith("No space left on device")


def test_only_the_dns_server_that_pods_use_counts():
    status = observed()
    status["components"]["proxy-2"]["status"]["dns_error"] = "the port is taken"
    assert own_reasons(judge(status).to_json() | status) == [
        "cluster DNS is down on node-2: the port is taken"
    ]
    assert judge(status | {"dns_add_on": {"reason": ""}}).health == "healthy"
    status = observed() | {"dns_add_on": {"reason": "cluster DNS is down"}}
    assert judge(status).health == "degraded"
    assert not own_reasons(judge(status).to_json() | status)


def test_an_add_on_needs_a_ready_endpoint_once_the_built_in_servers_are_gone():
    def slice_of(pod, ready):
        endpoint = {"addresses": ["10.244.1.2"], "nodeName": "n", "targetRef": {"name": pod}}
        return {
            "metadata": {"name": pod, "labels": {"kubernetes.io/service-name": "kube-dns"}},
            "ports": [{"name": "metrics", "port": 9153}, {"name": "dns", "port": 1053}],
            "endpoints": [endpoint | {"conditions": {"ready": ready}}],
        }

    ports = [{"name": "dns", "port": 53, "protocol": "UDP"}]
    service = {"spec": {"selector": {"app": "dns"}, "ports": ports}}
    pod = {
        "metadata": {"name": "coredns", "labels": {"app": "dns"}},
        "status": {"containerStatuses": [{"state": {"waiting": {"reason": "CrashLoopBackOff"}}}]},
    }
    failing = slice_of("coredns", False)
    assert dns.add_on_state({"spec": {"ports": ports}}, [], []) == {}
    assert dns.add_on_state(service, [failing, slice_of("kube-dns-n", True)], [pod]) == {}
    assert "CrashLoopBackOff" in dns.add_on_state(service, [failing], [pod])["problem"]
    (ready,) = dns.add_on_state(service, [failing, slice_of("other", True)], [pod])["endpoints"]
    assert (ready["pod"], ready["port"]) == ("other", 1053)


@pytest.mark.parametrize(("code", "problem"), [("NOERROR", ""), ("SERVFAIL", "answers SERVFAIL")])
async def test_a_dns_server_is_judged_by_its_answer(code, problem, monkeypatch):
    async def answer():
        data, sender = await server.recvfrom(512)
        response = message.make_response(message.from_wire(data))
        response.set_rcode(rcode.from_text(code))
        await server.sendto(response.to_wire(), sender)

    monkeypatch.setattr(dns, "QUERY_SECONDS", 60)
    with trio.socket.socket(type=socket.SOCK_DGRAM) as server:
        await server.bind(("127.0.0.1", 0))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(answer)
            assert (await dns.query(*server.getsockname())).partition(" for ")[0] == problem
