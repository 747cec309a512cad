"""A setup waits for the whole deployment, gives a reason, and stops when waiting cannot help."""

import contextlib
from types import SimpleNamespace
from urllib.parse import parse_qs

import pytest
import trio

from k8slite.api.helpers.propagation import PROXY_DELAY
from k8slite.api.kinds import PODS
from k8slite.cluster.settings.timings import FAST
from k8slite.lab.base.commands import CommandResult
from k8slite.lab.journal import JournalWriter
from k8slite.lab.kits.service.suite.survey import Survey
from k8slite.lab.objects.blockers import ClusterState
from k8slite.lab.objects.client import ObjectClient
from k8slite.lab.objects.startup import HOPELESS, Startup
from k8slite.lab.runner.setup import Setup
from k8slite.lab.runner.steps import _recorded
from k8slite.lab.scenario.steps import Manifests
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.suites.shared.waiting import Waiter
from k8slite.lab.workloads import NotReady
from k8slite.lab.worlds.headless import SLICES, HeadlessService
from k8slite.lab.worlds.simulation.world import ClusterConfig, SimWorld, run_cluster
from tests.k8slite.lab.suites.preflight.samples import (
    AUTOSCALER,
    SERVICE,
    VOLUMES,
    claim,
    deployment,
    named,
    operator,
    reading,
)

SLOW_START = {"readinessProbe": {"tcpSocket": {"port": 8080}, "initialDelaySeconds": 20}}


def deploy(*objects, waiter=None):
    """Return the number of pods, or why the wait has failed. With a `waiter`, the survey waits."""

    async def main(cluster):
        world = SimWorld(cluster)
        scenario = Scenario(setup=(Manifests(objects),), setup_timeout=40)
        async with world.open_api() as client:
            journal = JournalWriter(None, cluster.now)
            setup = Setup(scenario, world, ObjectClient(client), journal, is_for_suite=True)
            await setup.carry_out()
            survey = Survey({"service": "web"}, (), FAST, waiter=waiter)
            try:
                await (survey.wait_until_serving(world) if waiter else setup.finish())
            except NotReady as error:
                return str(error)
            return len((await client.list(PODS, "default")).items)

    return run_cluster(0, main, ClusterConfig.like_up(control_planes=1, nodes=1)).result


@pytest.mark.slow
@pytest.mark.long
class TestOnASimulatedCluster:
    @pytest.mark.parametrize(
        ("objects", "words"),
        [
            ([deployment(serviceAccountName="robot")], 'serviceaccount "robot" not found'),
            ([deployment(nodeSelector={"pool": "web"})], "pool=web"),
            ([deployment(volumes=VOLUMES), claim("gp3")], "storage class 'gp3'"),
            ([deployment(container=reading("a"))], 'secret "db" not found'),
        ],
    )
    def test_a_hopeless_setup_ends_early_with_its_reason(self, objects, words):
        reason = deploy(*objects)
        assert (words in reason, reason.endswith(HOPELESS)) == (True, True), reason

    def test_a_secret_that_an_operator_may_create_is_awaited(self):
        reason = deploy(deployment(container=reading("a")), *operator("create"))
        assert reason.endswith("(--setup-timeout)")

    @pytest.mark.parametrize("waiter", [None, Waiter()])
    def test_the_minimum_of_an_autoscaler_is_awaited(self, waiter):
        assert deploy(SERVICE, deployment(replicas=1), AUTOSCALER, waiter=waiter) == 3

    def test_the_wait_grows_with_the_probes_unless_the_user_limits_it(self):
        objects = SERVICE, deployment(container=SLOW_START)
        assert deploy(*objects, waiter=Waiter(usual=10)) == 2
        assert "is not ready" in deploy(*objects, waiter=Waiter(timeout=10))

    def test_a_repeated_variable_is_accepted_as_by_kubectl(self):
        assert deploy(deployment(container={"env": [{"name": "A"}, {"name": "A"}]})) == 2


@pytest.mark.parametrize(
    ("restarts", "ready", "since", "is_final"),
    [(3, "True", 1, True), (2, "True", 1, False), (3, "False", 1, False), (3, "True", 9, False)],
)
def test_a_crash_is_final_only_if_it_recurs_after_the_other_pods_are_ready(
    restarts, ready, since, is_final
):
    def pod(name, **status):
        return {
            **named("v1", "Pod", spec={}, status=status),
            "metadata": {"name": name, "uid": name},
        }

    ended = {"terminated": {"exitCode": 1, "startedAt": "2026-01-01T00:00:05Z"}}
    web = pod("web", containerStatuses=[{"name": "c", "restartCount": restarts, "state": ended}])
    condition = {
        "type": "Ready",
        "status": ready,
        "lastTransitionTime": f"2026-01-01T00:00:0{since}Z",
    }
    state = ClusterState([web, pod("db", conditions=[condition])])
    assert state.is_final(state.blockers[0]) == is_final


def test_pods_that_a_kubelet_keeps_rejecting_give_their_reason():
    workload = deployment() | {"kind": "ReplicaSet", "status": {}}
    workload["metadata"]["uid"] = "owner"
    pod = named("v1", "Pod", spec={}, status={"phase": "Failed", "message": "forbidden sysctl"})
    pod["metadata"] |= {"uid": "pod", "ownerReferences": [{"uid": "owner", "controller": True}]}
    state = ClusterState([workload, *[pod] * 4])
    (blocker,) = state.blockers
    assert (blocker.reason, state.is_final(blocker)) == ("its pods fail: forbidden sysctl", True)


def test_an_error_of_several_lines_is_kept_whole():
    result = CommandResult(1, "pulling\nError: no kind ExternalSecret\nensure CRDs are installed\n")
    error = _recorded(result, JournalWriter(None, float))
    assert error == "exit code 1: Error: no kind ExternalSecret ensure CRDs are installed"


async def test_a_headless_service_keeps_an_unready_pod_for_the_propagation_delay(autojump_clock):
    endpoints = [{"addresses": ["a"]}, {"addresses": ["b"]}]
    node = {"metadata": {"annotations": {PROXY_DELAY: "5 until 100"}}}

    async def listed(kind, *_, **__):
        part = {"ports": [{"port": 8080}], "endpoints": endpoints}
        return SimpleNamespace(items=[part if kind is SLICES else node])

    async def hosts_after(seconds):
        await trio.sleep(seconds)
        return {await service.next_address() for _ in endpoints}

    api = contextlib.nullcontext(SimpleNamespace(list=listed))
    world = SimpleNamespace(open_api=lambda _: api, host=SimpleNamespace(now=trio.current_time))
    service = HeadlessService(world, SERVICE, {"port": 80})
    await service.next_address()
    endpoints[1]["conditions"] = {"ready": False}
    assert await hosts_after(1) == await hosts_after(3.5) == {("a", 8080), ("b", 8080)}
    assert await hosts_after(2) == {("a", 8080)}


def test_a_container_that_a_reboot_ended_does_not_hide_why_its_successor_waits():
    lost = {"terminated": {"exitCode": 137, "reason": "ContainerStatusUnknown"}}
    state = {"waiting": {"reason": "ContainerCreating", "message": "no network"}}
    containers = [{"name": "c", "state": state, "lastState": lost}]
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "a", "namespace": "default", "uid": "1"},
        "spec": {},
        "status": {"phase": "Running", "containerStatuses": containers},
    }
    (blocker,) = ClusterState([pod]).blockers
    assert blocker.reason == "ContainerCreating: no network"


@pytest.mark.parametrize(
    ("state", "shutdown_lines", "quoted"),
    [
        ({"terminated": {"exitCode": 1}}, 5, "its log says: ERROR no license"),
        ({"terminated": {"exitCode": 1}}, 2, "its log ends with: ERROR no license | INFO closing"),
        ({"running": {}}, 5, "its log ends with: INFO closing"),
    ],
)
async def test_the_error_of_a_crashed_pod_is_quoted_even_if_a_shutdown_follows_it(
    state, shutdown_lines, quoted
):
    status = {"containerStatuses": [{"name": "c", "restartCount": 0, "state": state}]}
    pod = named("v1", "Pod", spec={}, status=status)
    log = ["INFO starting", "ERROR no license", *["INFO closing"] * shutdown_lines]

    class Api:
        async def list(self, kind):
            return SimpleNamespace(items=[pod] if kind is PODS else [])

        async def raw(self, method, path):
            count = int(parse_qs(path)["tailLines"][0])
            return SimpleNamespace(status=200, body="\n".join(log[-count:]).encode())

    startup = Startup(Api(), lambda _: True)
    await startup.look()
    assert quoted in startup.reason
