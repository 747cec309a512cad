"""A realistic cluster shows its clients the failures that kubeadm's does, and stays safe."""

import traceback

import attrs
import pytest
import trio

from k8slite.api.kinds import (
    CONFIG_MAPS,
    CUSTOM_RESOURCE_DEFINITIONS,
    ENDPOINT_SLICES,
    KIND,
    LEASES,
    PODS,
    REPLICA_SETS,
)
from k8slite.api.meta import condition_is
from k8slite.api.status import ApiError
from k8slite.client.client import open_client
from k8slite.experiments import run_scenario
from k8slite.lab.scenario.files import shipped
from k8slite.lab.tools.matrix.branches import BranchError, Branches
from k8slite.testing import ClusterConfig, run_cluster
from raftkv.base.host import Address
from tests.seeds import batches, seeds_of

pytestmark = [pytest.mark.slow, pytest.mark.simulated]

STORIES = []


def story(function):
    STORIES.append(function)
    return function


@pytest.fixture(scope="module")
def outcomes():
    """Tells each story on a copy of one started cluster. All times are simulated."""

    async def tell(cluster, function):
        try:
            with trio.fail_after(200):
                leader = int((await cluster.wait_leader("raft"))[-1])
                await function(cluster, leader, leader % 3 + 1)
        except Exception:  # or the failed branch would go on to tell the other stories
            return AssertionError(traceback.format_exc())
        return None

    async def scenario(cluster):
        await trio.sleep(1)
        found = {}
        for function in STORIES:
            try:
                found[function] = await branches.run(lambda f=function: tell(cluster, f))
            except BranchError as error:
                found[function] = error
        return found

    config = attrs.evolve(ClusterConfig.like_up(nodes=0), controller_managers=1)
    with Branches() as branches:
        return run_cluster(3, scenario, config).result


def client_of(cluster, server):
    endpoints = (Address(f"apiserver-{server}", 6443),)
    config = attrs.evolve(cluster.client_config(), endpoints=endpoints)
    return open_client(config, cluster.host("user"))


async def write(cluster, server, name="probe"):
    """Create a ConfigMap through one API server. Returns the seconds taken, and the error."""
    began = trio.current_time()
    async with client_of(cluster, server) as client:
        try:
            await client.create(CONFIG_MAPS, {"metadata": {"name": name, "namespace": "default"}})
        except ApiError as error:
            return trio.current_time() - began, f"{error.code} {error.message}"
    return trio.current_time() - began, ""


@story
async def a_write_that_an_election_loses_times_out_and_is_not_resent(cluster, leader, follower):
    cluster.kill(f"raftkv-{leader}", seconds=20)
    await trio.sleep(0.7)  # nobody has noticed the closed sockets
    seconds, error = await write(cluster, follower)
    assert error.startswith("500 etcdserver: request timed out")
    assert seconds == pytest.approx(7, abs=0.1)
    assert (await write(cluster, follower))[1] == ""


@story
async def a_read_outlasts_an_election(cluster, leader, follower):
    cluster.pause(f"raftkv-{leader}", seconds=20)
    with trio.fail_after(5):
        async with client_of(cluster, follower) as client:
            assert (await client.list(CONFIG_MAPS, "kube-system")).items


@story
async def a_write_waits_while_its_member_knows_no_leader(cluster, leader, follower):
    cluster.kill(",".join(f"raftkv-{n}" for n in (1, 2, 3) if n != follower), seconds=14)
    await trio.sleep(3)
    seconds, error = await write(cluster, follower)
    assert (error, seconds > 11) == ("", True)


@story
async def a_slow_network_fails_no_write(cluster, leader, follower):
    cluster.delay("raftkv-all", by=0.15)
    for number in range(3):
        assert (await write(cluster, follower, f"probe-{number}"))[1] == ""


@story
async def a_server_without_its_member_fails_a_write_after_34_seconds(cluster, leader, follower):
    cluster.kill(f"raftkv-{follower}", seconds=60)
    assert (await write(cluster, leader, "other"))[1] == ""
    seconds, error = await write(cluster, follower)
    assert error.startswith("504 Timeout: request did not complete within requested timeout")
    assert seconds == pytest.approx(34, abs=0.1)


@story
async def a_server_reconnects_to_its_member_with_a_back_off(cluster, leader, follower):
    cluster.kill(f"raftkv-{follower}", seconds=6.5)
    await trio.sleep(0.1)
    seconds, error = await write(cluster, follower)
    assert (error, seconds > 7.3) == ("", True)


@story
async def watches_end_after_their_member_has_had_no_leader(cluster, leader, follower):
    async with client_of(cluster, follower) as client:
        version = (await client.list(CONFIG_MAPS, "default")).resource_version
        others = ",".join(f"raftkv-{n}" for n in (1, 2, 3) if n != follower)
        with trio.fail_after(20):
            async with client.watch(CONFIG_MAPS, "default", resource_version=version) as events:
                cluster.pause(others, seconds=6)
                assert [each async for each in events] == []


@story
async def a_server_stops_serving_its_cache_after_35_leaderless_seconds(cluster, leader, follower):
    async def status_of(target):
        """Return the first status, which our client would hide by retrying, or None if it waits."""
        token = cluster.client_config().token
        head = f"GET /api/v1/namespaces{target} HTTP/1.1\r\nAuthorization: Bearer {token}\r\n\r\n"
        address = Address(f"apiserver-{follower}", 6443)
        async with await cluster.host("user").net.open_stream(address) as stream:
            await stream.send_all(head.encode())
            with trio.move_on_after(1):
                return int((await stream.receive_some()).split()[1])
        return None

    async def cached_reads():
        targets = "?", "?watch=1&", "?limit=1&labelSelector=a&", "?limit=1&", "/default?"
        return [await status_of(f"{target}resourceVersion=0") for target in targets]

    others = ",".join(f"raftkv-{n}" for n in (1, 2, 3) if n != follower)
    async with client_of(cluster, follower) as client, client.watch(CONFIG_MAPS, "none") as events:
        cluster.pause(others, seconds=45)
        await trio.sleep(30)
        assert await cached_reads() == [200] * 5
        with trio.fail_after(8):
            assert {kind async for kind, _ in events} <= {"BOOKMARK"}
    assert await cached_reads() == [429, 429, 429, None, None]
    await trio.sleep(20)
    assert await cached_reads() == [200] * 5


@story
async def a_write_is_dropped_if_its_client_leaves_before_it_is_sent(cluster, leader, follower):
    cluster.kill(f"raftkv-{follower}", seconds=3)
    await trio.sleep(0.1)
    with trio.move_on_after(1):
        await write(cluster, follower)
    await trio.sleep(10)
    assert (await write(cluster, follower))[1] == ""


@story
async def a_dead_server_stays_an_endpoint_until_its_lease_expires(cluster, leader, follower):
    async def count():
        found = await cluster.client().get(ENDPOINT_SLICES, "kubernetes", "default")
        return len(found["endpoints"])

    while await count() < 3:
        await trio.sleep(1)
    cluster.kill("apiserver-3", seconds=60)
    await trio.sleep(4.5)
    assert await count() == 3
    await trio.sleep(22)
    assert await count() == 2


@story
async def a_restarted_server_lets_its_clients_wait(cluster, leader, follower):
    cluster.kill("apiserver-3", seconds=1)
    await trio.sleep(1.5)
    assert await write(cluster, 3) == (pytest.approx(7.5, abs=0.5), "")


@story
async def a_scheduler_loses_its_lease_with_its_own_api_server(cluster, leader, follower):
    scheduler = await cluster.wait_leader("scheduler")
    cluster.kill(f"apiserver-{scheduler[-1]}", seconds=60)
    await trio.sleep(13)
    assert cluster.leader("scheduler") != scheduler


async def takeover_seconds(cluster, role, fault):
    """Apply a fault to the leader, and return the time until another term has begun."""

    async def term():
        lease = await cluster.client().get(LEASES, f"kube-{role}", "kube-system")
        return lease["spec"]["leaseTransitions"]

    holder = await cluster.wait_leader(role)
    before, began = await term(), trio.current_time()
    fault(holder)
    while await term() == before:
        await trio.sleep(0.5)
    return trio.current_time() - began


@story
async def a_restarted_leader_waits_until_its_own_lease_has_expired(cluster, leader, follower):
    assert await takeover_seconds(cluster, "scheduler", lambda n: cluster.kill(n, seconds=1)) > 13


@story
async def only_the_scheduler_releases_its_lease_when_it_stops(cluster, leader, follower):
    assert await takeover_seconds(cluster, "scheduler", cluster.restart) < 5
    assert await takeover_seconds(cluster, "controller-manager", cluster.restart) > 13


@story
async def a_new_crd_is_not_established_at_once(cluster, leader, follower):
    schema = {"openAPIV3Schema": {"type": "object"}}
    spec = {
        "group": "example.com",
        "scope": "Cluster",
        "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    client, name = cluster.client(), "things.example.com"
    await client.create(CUSTOM_RESOURCE_DEFINITIONS, {"metadata": {"name": name}, "spec": spec})
    for pause, is_established in ((0.015, False), (0.1, True)):
        await trio.sleep(pause)
        found = await client.get(CUSTOM_RESOURCE_DEFINITIONS, name, resource_version="0")
        assert condition_is(found, "Established") == is_established


async def create_replica_set(cluster, replicas, **pod):
    await cluster.wait_leader("controller-manager")
    labels = {"app": "a"}
    pod = {"containers": [{"name": "a", "image": "a"}], **pod}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    metadata = {"name": "a", "namespace": "default"}
    await cluster.client().create(REPLICA_SETS, {"metadata": metadata, "spec": spec})


async def pods_after(cluster, seconds):
    await trio.sleep(seconds)
    return len((await cluster.client().list(PODS, "default")).items)


@story
async def a_controller_creates_twenty_pods_a_second_after_thirty(cluster, leader, follower):
    await trio.sleep(2)
    await create_replica_set(cluster, 70)
    assert 45 <= await pods_after(cluster, 1) <= 51
    assert await pods_after(cluster, 1.5) == 70


@story
async def a_controller_backs_off_for_as_long_as_its_pods_were_refused(cluster, leader, follower):
    await create_replica_set(cluster, 1, serviceAccountName="late")
    await trio.sleep(90)
    account = {"metadata": {"name": "late", "namespace": "default"}}
    await cluster.client().create(KIND["serviceaccounts"], account)
    assert await pods_after(cluster, 35) == 0
    assert await pods_after(cluster, 50) == 1


@pytest.mark.long
@pytest.mark.parametrize("function", STORIES, ids=lambda function: function.__name__)
def test_failure_mode(outcomes, function):
    if isinstance(outcomes[function], Exception):
        raise outcomes[function]


@pytest.mark.parametrize("seeds", batches(seeds_of("SIM_SEEDS", "0:12"), 1, short=0, ci=2))
def test_random_faults_break_no_safety_check(seeds):
    for seed in seeds:
        ran = run_scenario("random-faults", simulate=True, seed=seed)
        assert ran, ran.verdict.reason


@pytest.mark.long
def test_a_half_open_watch_is_resumed_before_it_is_judged():
    fault = {"power-loss": {"target": "apiserver-all", "for": "1s"}}
    spec = {"load": [{"api": {"rate": 10}}], "steps": [{"wait": "1.4s"}, fault, {"wait": "2s"}]}
    ran = run_scenario(spec, simulate=True, seed=1)
    assert ran, ran.verdict.reason


def can_be_simulated(scenario_file):
    return not any(step in scenario_file.read_text() for step in ("- run:", "- maintenance:"))


@pytest.mark.campaign
@pytest.mark.parametrize("name", [n for n, file in shipped().items() if can_be_simulated(file)])
def test_shipped_scenarios_pass(name):
    ran = run_scenario(name, simulate=True, seed=1, parameters={"realistic": True})
    assert ran, ran.verdict.reason
