"""Every fault of the vocabulary on a simulated cluster: its effect, its evidence and its end."""

import contextlib
from pathlib import Path

import pytest
import trio
import yaml

from k8slite.api.kinds import CONFIG_MAPS, DEPLOYMENTS, LEASES, NODES, PODS, SERVICES
from k8slite.api.meta import condition_is
from k8slite.lab.targets.resolution import NoTarget
from k8slite.lab.tools.matrix.branches import Branches
from k8slite.testing import ClusterConfig, run_cluster
from raftkv.base.host import Address
from raftkv.base.streams import GONE

pytestmark = [pytest.mark.slow, pytest.mark.simulated]

WEB = "pods:default/app=web"
STORIES = []


def story(function):
    STORIES.append(function)
    return function


@pytest.fixture(scope="module")
def outcomes():
    """Tells each story on a copy of one started cluster."""

    async def tell(cluster, function):
        with trio.fail_after(120):
            await function(cluster)
            await healthy(cluster)

    async def scenario(cluster):
        manifest = Path(__file__).parents[4] / "examples/web.yaml"
        for kind, obj in zip(
            (DEPLOYMENTS, SERVICES), yaml.safe_load_all(manifest.read_text()), strict=True
        ):
            obj["metadata"]["namespace"] = "default"
            await cluster.client().create(kind, obj)
        with trio.fail_after(60):
            await cluster.eventually(lambda: has_ready(cluster, 3))
            await healthy(cluster)
        await trio.sleep(0.5)
        found = {}
        for function in STORIES:
            try:
                found[function] = await branches.run(lambda f=function: tell(cluster, f))
            except Exception as error:
                found[function] = error
        return found

    with Branches() as branches:
        return run_cluster(3, scenario, ClusterConfig.like_up(zones=3, nodes=3, fast=True)).result


async def healthy(cluster):
    while cluster.status()["reasons"]:
        await trio.sleep(0.1)


async def web_pods(cluster):
    return (await cluster.client().list(PODS, "default", labels="app=web")).items


async def has_ready(cluster, count):
    return sum(condition_is(pod, "Ready") for pod in await web_pods(cluster)) == count


async def write(cluster):
    """The seconds until a write succeeds."""
    began, obj = cluster.now(), {"metadata": {"generateName": "x-", "namespace": "default"}}
    await cluster.eventually(lambda: cluster.client().create(CONFIG_MAPS, obj))
    return cluster.now() - began


async def fetch(cluster):
    """The pod that answers a request to the Service and the seconds, or None after a failure."""
    service = await cluster.client().get(SERVICES, "web", "default")
    address, began = Address(service["spec"]["clusterIP"], 8080), cluster.now()
    with trio.move_on_after(2):
        try:
            async with await cluster.host("visitor").net.open_stream(address) as stream:
                await stream.send_all(b"GET / HTTP/1.1\r\n\r\n")
                return (await stream.receive_some()).split()[-1].decode(), cluster.now() - began
        except GONE:
            pass
    return None


def states(cluster, names):
    return {cluster.status()["components"][name]["state"] for name in names}


async def another_leader(cluster, target, former):
    while await cluster.find(target) == former:
        await trio.sleep(0.1)


@story
async def a_killed_leader_is_replaced_and_returns_by_itself(cluster):
    fault = cluster.kill("raft-leader", seconds=3)
    assert states(cluster, fault) == {"killed"}
    assert fault.injection.choices == {"raft-leader": (fault[0],)}
    assert await cluster.find("raft-leader") != fault
    await healthy(cluster)
    assert (fault.evidence.text, fault.injection.active) == (f"killed {fault[0]}", False)


@story
async def a_power_loss_of_all_members_loses_no_acknowledged_write(cluster):
    await cluster.client().create(CONFIG_MAPS, {"metadata": {"name": "a", "namespace": "default"}})
    with cluster.power_loss("raft-all") as fault:
        assert not any(cluster.world.hosts[name].powered for name in fault)
        assert cluster.status()["health"] == "unavailable"
    await cluster.eventually(lambda: cluster.client().get(CONFIG_MAPS, "a", "default"))


@story
async def overlapping_kills_end_with_the_last(cluster):
    first, second = cluster.kill("node-1", seconds=None), cluster.kill("kubelet-1", seconds=None)
    assert first.evidence.took_effect
    assert not second.evidence.took_effect
    first.heal()
    await trio.sleep(1)
    assert (states(cluster, ["kubelet-1"]), states(cluster, ["proxy-1"])) == (
        {"killed"},
        {"running"},
    )
    cluster.heal()


@story
async def healing_a_target_leaves_other_faults_and_needs_no_pod(cluster):
    cluster.pause("raft-leader")
    cluster.skew("scheduler-1", by="1s")
    cluster.heal("pod:default/gone")
    assert len(cluster.active_faults()) == 2
    cluster.heal("raft-leader")
    assert [each.fault.kind for each in cluster.active_faults()] == ["skew"]


@story
async def pods_outlive_their_kubelet_but_not_their_node(cluster):
    pod = (await web_pods(cluster))[0]
    node, name = pod["spec"]["nodeName"], pod["metadata"]["name"]
    with cluster.kill(node.replace("node", "kubelet")):
        assert name in {(await fetch(cluster))[0] for _ in range(20)}
    await healthy(cluster)
    await trio.sleep(1)
    again = await cluster.client().get(PODS, name, "default")
    assert again["status"]["containerStatuses"][0]["restartCount"] == 0
    with cluster.kill(node):
        while await fetch(cluster) is not None:
            pass


@story
async def a_graceful_restart_hands_over_before_any_timeout(cluster):
    for target in ("raft-leader", "scheduler-leader"):
        began, fault = cluster.now(), cluster.restart(target, seconds=2)
        await another_leader(cluster, target, fault)
        assert cluster.now() - began < (0.5 if target == "raft-leader" else 2)
        await trio.sleep(0.1)
        assert fault.evidence.text == f"stopped {fault[0]}"


@story
async def the_connections_of_pods_can_be_reset_but_pods_cannot_shut_down(cluster):
    service = await cluster.client().get(SERVICES, "web", "default")
    address = Address(service["spec"]["clusterIP"], 8080)
    async with await cluster.host("visitor").net.open_stream(address) as stream:
        await trio.sleep(0.1)
        assert cluster.reset(WEB).evidence.took_effect
        with contextlib.suppress(*GONE):
            assert not await stream.receive_some()
    with pytest.raises(NoTarget, match="could shut down gracefully: use kill"):
        cluster.restart(WEB)


@story
async def the_holder_of_a_lease_is_paused_and_loses_it(cluster):
    lease = await cluster.client().get(LEASES, "kube-scheduler", "kube-system")
    with cluster.pause("lease:kube-system/kube-scheduler") as fault:
        assert fault == [lease["spec"]["holderIdentity"]]
        await another_leader(cluster, "lease:kube-system/kube-scheduler", fault)


@story
async def a_lost_zone_takes_a_control_plane_and_a_node(cluster):
    with cluster.partition("zone:b") as fault:
        assert {"raftkv-2", "scheduler-2", "node-2"} < set(fault.injection.targets)
        await write(cluster)
        while condition_is(await cluster.client().get(NODES, "node-2", None), "Ready"):
            await trio.sleep(0.5)
    assert fault.evidence.counters["dropped"] > 0


@story
async def a_leader_in_the_minority_is_replaced(cluster):
    former = await cluster.find("raft-leader")
    with cluster.partition(shape="majority") as fault:
        assert list(fault.injection.choices["minority"]) == former
        await another_leader(cluster, "raft-leader", former)


@story
async def a_partition_has_a_direction(cluster):
    link = cluster.world.fabric.link
    with cluster.partition("raftkv-1", "raftkv-2", direction="to"):
        assert link("raftkv-1", "raftkv-2").blocked
        assert not link("raftkv-2", "raftkv-1").blocked
        assert not link("raftkv-1", "raftkv-3").blocked
    assert not link("raftkv-1", "raftkv-2").blocked


@story
async def slow_links_and_disks_slow_down_writes(cluster):
    assert await write(cluster) < 0.05
    for begin, least in (
        (lambda: cluster.delay("raft-leader", "raft-followers", by="100ms", jitter="10ms"), 0.18),
        (lambda: cluster.bandwidth("raft-leader", "raft-followers", rate=4000), 0.05),
        (lambda: cluster.slow_disk("raft-all", by="100ms"), 0.1),
        (lambda: cluster.hang_disk("raft-followers", seconds=0.4), 0.4),
    ):
        with begin() as fault:
            assert await write(cluster) >= least, fault.injection.fault
        assert fault.evidence.took_effect
        await trio.sleep(1)
    assert await write(cluster) < 0.05


@story
async def loss_and_resets_are_counted(cluster):
    with cluster.drop("raft-leader", percent=30) as fault:
        await trio.sleep(1)
    assert fault.evidence.counters["dropped"] > 0
    with cluster.reset_connections("apiserver-1", every=0.5) as fault:
        at_first = fault.evidence.counters["reset"]
        await trio.sleep(2)
    assert 0 < at_first < fault.evidence.counters["reset"]


@story
async def a_fault_of_an_unused_link_has_no_evidence(cluster):
    with cluster.partition("scheduler-1", "raftkv-1") as fault:
        await trio.sleep(1)
    assert not fault.evidence.took_effect


@story
async def a_member_with_a_full_disk_ends_and_returns(cluster):
    with cluster.fill("raft-leader") as fault:
        await write(cluster)
        assert await cluster.find("raft-leader") != fault
    assert fault.evidence.counters["refused"] > 0


@story
async def a_member_that_lost_its_disk_is_replaced(cluster):
    fault = cluster.lose_disk("raft-leader")
    await trio.sleep(0.1)
    await healthy(cluster)
    status = cluster.status()["components"][fault[0]]["status"]
    assert status["id"] == 4
    assert len(status["members"]) == 3


@story
async def a_skewed_kubelet_writes_wrong_times(cluster):
    async def renewed():
        await trio.sleep(1.5)
        lease = await cluster.client().get(LEASES, "node-1", "kube-node-lease")
        return lease["spec"]["renewTime"][:13]

    with cluster.skew("kubelet-1", by="2h"):
        assert await renewed() == "2026-01-01T02"
    assert await renewed() == "2026-01-01T00"


@story
async def killed_pods_stay_down_until_the_end(cluster):
    with cluster.kill(WEB, seconds=None) as fault:
        assert len(fault) == 3
        await trio.sleep(3)
        assert await fetch(cluster) is None
    await cluster.eventually(lambda: has_ready(cluster, 3))
    for pod in await web_pods(cluster):
        last = pod["status"]["containerStatuses"][0]["lastState"]
        assert last["terminated"]["exitCode"] == 137


@story
async def a_paused_pod_fails_its_probe_and_leaves_the_service(cluster):
    with cluster.pause(f"{WEB}:1") as fault:
        await cluster.eventually(lambda: has_ready(cluster, 2))
        await trio.sleep(1)
        answered = {f"default/{(await fetch(cluster))[0]}" for _ in range(20)}
        assert len(answered - set(fault)) == len(answered) == 2
    await cluster.eventually(lambda: has_ready(cluster, 3))


@story
async def a_delay_reaches_pods_that_start_later_through_their_service(cluster):
    old = {pod["metadata"]["name"] for pod in await web_pods(cluster)}
    assert (await fetch(cluster))[1] < 0.01
    with cluster.delay(WEB, by="200ms", direction="to"):
        await cluster.client().patch(DEPLOYMENTS, "web", "default", {"spec": {"replicas": 4}})
        await cluster.eventually(lambda: has_ready(cluster, 4))
        while (answer := await fetch(cluster))[0] in old:
            pass
        assert 0.4 < answer[1] < 0.42  # the handshake and the response
    assert (await fetch(cluster))[1] < 0.01


async def set_role(cluster, name, role):
    await cluster.client().patch(PODS, name, "default", {"metadata": {"labels": {"role": role}}})
    await trio.sleep(1)


async def add_pod(cluster, name, role):
    metadata = {"name": name, "namespace": "default", "labels": {"role": role}}
    spec = {"containers": [{"name": "main", "image": "nginx"}]}
    await cluster.client().create(PODS, {"metadata": metadata, "spec": spec})
    await trio.sleep(3)


@story
async def a_fault_does_not_follow_a_label_to_another_pod(cluster):
    primary, web = "pods:default/role=primary", len(await web_pods(cluster))
    for name, role in (("former", "primary"), ("old", "replica"), ("new", "replica")):
        await add_pod(cluster, name, role)
    await set_role(cluster, "former", "replica")
    await set_role(cluster, "old", "primary")
    with (
        cluster.pause(primary) as paused,
        cluster.delay(primary, by="1ms") as delayed,
        cluster.partition(WEB, primary) as cut,
        cluster.partition(groups=[WEB, primary]) as divided,
    ):
        await set_role(cluster, "old", "replica")
        await set_role(cluster, "new", "primary")
        await add_pod(cluster, "born", "primary")
        assert not condition_is(await cluster.client().get(PODS, "born", "default"), "Ready")
    hit = ("default/old", "default/born")
    assert paused.evidence.text == "paused default/old; later also hit default/born"
    assert paused.injection.targets == delayed.injection.targets == cut.evidence.peers == hit
    assert divided.evidence.pods[web:] == hit


def mesh(kind, **spec):
    selector = {"labelSelectors": {"app": "web"}}
    header = {"apiVersion": "chaos-mesh.org/v1alpha1", "kind": kind, "metadata": {"name": "x"}}
    return {"chaos-mesh": {"manifest": {**header, "spec": {"selector": selector, **spec}}}}


@story
async def manifests_of_chaos_mesh_work(cluster):
    delay = mesh("NetworkChaos", action="delay", mode="all", delay={"latency": "100ms"})
    with cluster.inject(delay):
        assert 0.2 < (await fetch(cluster))[1] < 0.22
    fault = await cluster.inject(mesh("PodChaos", action="pod-kill", mode="one"))
    await trio.sleep(1)
    assert fault.evidence.text == f"deleted {fault[0]}"
    assert fault[0] not in [f"default/{pod['metadata']['name']}" for pod in await web_pods(cluster)]


@story
async def impossible_faults_are_refused(cluster):
    for begin, words in (
        (lambda: cluster.fail_dns(WEB), "no DNS queries"),
        (lambda: cluster.inject(mesh("DNSChaos", action="error", mode="all")), "no DNSChaos"),
        (lambda: cluster.fill("node-1"), "no disk"),
        (lambda: cluster.kill("raftkv-9"), "there are raft-leader, .*raftkv-1"),
    ):
        with pytest.raises(NoTarget, match=words):
            begin()


@story
async def a_program_is_a_target_by_its_name(cluster):
    starts = []

    async def operator(client, host):
        starts.append(cluster.now())
        await trio.sleep_forever()

    cluster.run("operator", operator)
    for end in (lambda: cluster.kill("operator", seconds=0.1), lambda: cluster.restart("operator")):
        await trio.sleep(0.2)
        end()
    await trio.sleep(0.2)
    assert len(starts) == 3


@story
async def only_a_host_that_is_down_is_started_again(cluster):
    process = cluster.components.processes["scheduler-1"]
    await cluster.start_again("scheduler-1")
    await trio.sleep(0.5)
    assert process.starts == 1
    cluster.crash("scheduler-1")
    await cluster.start_again("scheduler-1")
    cluster.pause("node-1")
    assert states(cluster, ["kubelet-1"]) == {"paused"}
    cluster.resume("node-1")
    with cluster.partition("user", ["user", "raft-1"]):
        assert cluster.world.fabric.link("raftkv-1", "user").blocked
    await trio.sleep(0.5)
    assert process.starts == 2


@pytest.mark.long
@pytest.mark.sampled(9)
@pytest.mark.parametrize("function", STORIES, ids=lambda function: function.__name__)
def test_story(outcomes, function):
    if outcomes[function] is not None:
        raise outcomes[function]
