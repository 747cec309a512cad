"""The steps of the demo, in order. Raises GuaranteeViolated at the first violated guarantee."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import tempfile
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from k8slite.api.kinds import KIND, LEASES, PODS
from k8slite.api.meta import Obj, name
from k8slite.client.api import Api
from k8slite.client.client import ClientConfig, open_client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.launcher.cleanup import leftovers
from k8slite.cluster.layout import Layout
from k8slite.cluster.spec import ClusterSpec, Place
from k8slite.demo.load import Writes, longest_gap, run_writers
from k8slite.demo.requests import Requests, ServiceAddress, fetch, run_requests
from k8slite.demo.rules import rules_of_ours
from k8slite.demo.show import GuaranteeViolated, Show
from k8slite.demo.tools import Tools, find_kubectl
from k8slite.demo.victims import first_process
from raftkv.base.host import Address
from raftkv.base.linux.host import OsHost, load_tls

__all__ = ["tell"]

NAME: Final = "demo"
WEB: Final = "web-demo"
WRITES: Final = "writes-demo"
REQUESTS: Final = 24
RECOVERY_SECONDS: Final = 90.0
SETTLE_SECONDS: Final = 2.0
DEPLOYMENTS: Final = KIND["deployments.apps"]
HERE: Final = Path(__file__).resolve().parent
INSTALLED: Final = HERE / "web.yaml"
EXAMPLE: Final = INSTALLED if INSTALLED.exists() else HERE.parents[1] / "examples" / "web.yaml"


NEW_POD: Final[Obj] = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "after-scheduler", "namespace": WEB},
    "spec": {
        "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "wait", "image": "busybox", "command": ["sleep", "3600"]}],
    },
}


@attrs.define
class Recovery:
    """A row of the final table: seconds, and counts since the kill."""

    killed: str
    seconds: float
    write_gap: float
    failed_requests: int


@attrs.define
class Stage:
    """What all steps need."""

    show: Show
    tools: Tools
    layout: Layout
    spec: ClusterSpec
    place: Place
    api: Api
    writes: Writes = attrs.field(factory=Writes)
    requests: Requests = attrs.field(factory=Requests)
    recoveries: list[Recovery] = attrs.field(factory=list)


def tell(up: list[str]) -> int:
    """Run the demo; return the exit code. `up`: flags for `k8slite up`."""
    show = Show()
    home = Path(tempfile.mkdtemp(prefix="k8slite-demo-"))
    try:
        trio.run(_tell, show, home, up)
    except GuaranteeViolated as error:
        show.verdict(str(error))
        show.lines(f"The logs are in {home / NAME / 'logs'}")
        return 1
    except KeyboardInterrupt:
        show.verdict("interrupted")
        shutil.rmtree(home, ignore_errors=True)
        return 130
    shutil.rmtree(home, ignore_errors=True)  # `down` has already deleted its contents
    show.verdict("")
    return 0


async def _tell(show: Show, home: Path, up: list[str]) -> None:
    environment = {"K8SLITE_HOME": str(home), "KUBECONFIG": str(home / NAME / "kubeconfig")}
    environment["K8SLITE_OFFLINE"] = "1"  # the built-in busybox is enough, and the same everywhere
    layout = Layout(home / NAME)
    tools = Tools(show, NAME, layout.socket, environment, find_kubectl())
    rules_before = rules_of_ours()
    try:
        await _start(show, tools, up)
        spec, place = layout.read()
        async with _open_api(layout, place) as api:
            await _play(Stage(show, tools, layout, spec, place, api))
    except BaseException:
        with trio.CancelScope(shield=True):
            await _end_quietly(tools)
        raise
    await _end(show, tools, layout, rules_before)


# --- start ---------------------------------------------------------------------------------------


async def _start(show: Show, tools: Tools, up: list[str]) -> None:
    show.title("A cluster of separate processes")
    with show.step("k8slite up --detach " + " ".join(up)) as results:
        results.append(await tools.k8slite("up", "--detach", *up))
    with show.step("Every component runs, one of each kind leads") as results:
        results.append(await _wait_roles(tools))
    await tools.kubectl("get", "nodes", "-o", "wide")


async def _wait_roles(tools: Tools) -> str:
    """`up` waits for nodes, but not for every leader election."""
    with trio.move_on_after(RECOVERY_SECONDS):
        while True:
            with contextlib.suppress(GuaranteeViolated):
                return _roles(await tools.status())
            await trio.sleep(0.2)
    return _roles(await tools.status())


def _roles(status: dict[str, Any]) -> str:
    """One line for each role: number of processes, leader, memory. Raises GuaranteeViolated."""
    rows: dict[str, list[tuple[str, dict[str, Any]]]] = {}
    for component, row in status["components"].items():
        if row["state"] != "running":
            raise GuaranteeViolated(f"{component} is {row['state']}")
        rows.setdefault(row["role"], []).append((component, row))
    lines = []
    for role, members in rows.items():
        leaders = [c for c, row in members if _leads(row)]
        if role in ("raftkv", "scheduler", "controller-manager") and len(leaders) != 1:
            raise GuaranteeViolated(f"not one {role} leads, but {leaders}")
        memory = sum(row["memory"] for _, row in members) / 1e6
        leads = f", {leaders[0]} leads" if leaders else ""
        lines.append(f"{len(members)} x {role:20} {memory:4.0f} MB{leads}")
    return "\n".join(lines)


def _leads(row: dict[str, Any]) -> bool:
    return bool(row["status"].get("leading") or row["status"].get("role") == "leader")


@asynccontextmanager
async def _open_api(layout: Layout, place: Place) -> AsyncIterator[Api]:
    """An ordinary client: the administrator, with the address of the kubeconfig."""
    async with open_client(_client_config(layout, place.api), OsHost("demo")) as api:
        yield api


def _client_config(layout: Layout, address: Address) -> ClientConfig:
    pki = layout.pki
    tls = load_tls(
        ca=str(pki / "ca.crt"), certificate=str(pki / "admin.crt"), key=str(pki / "admin.key")
    )
    return ClientConfig(endpoints=(address,), tls=tls.client, patience_seconds=5.0)


# --- normal operation ----------------------------------------------------------------------------


async def _play(stage: Stage) -> None:
    await _deploy(stage)
    door = await _reach(stage)
    await stage.tools.kubectl("create", "namespace", WRITES)
    stage.show.title("Leaders are killed, under steady writes and requests to the Service")
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_writers, stage.api, WRITES, stage.writes)
            nursery.start_soon(run_requests, door, stage.requests)
            await trio.sleep(SETTLE_SECONDS)
            await _kill_raft_leader(stage)
            await _kill_scheduler(stage)
            await _kill_controller_manager(stage)
            await _kill_apiserver(stage)
            await _kill_container(stage)
            nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        found: BaseException | None = group.subgroup((GuaranteeViolated, KeyboardInterrupt))
        if found is None:
            raise
        while isinstance(found, BaseExceptionGroup):
            found = found.exceptions[0]
        raise found from None
    _print_recoveries(stage)
    await _verify_writes(stage)
    await _scale_and_delete(stage)


async def _deploy(stage: Stage) -> None:
    kubectl = stage.tools.kubectl
    stage.show.title("The real kubectl")
    await kubectl("create", "namespace", WEB)
    await kubectl("-n", WEB, "apply", "-f", str(EXAMPLE))
    await kubectl("-n", WEB, "rollout", "status", "deployment/web", "--timeout=60s")
    await kubectl("-n", WEB, "expose", "deployment", "web", "--name=web-outside", "--type=NodePort")
    await kubectl("-n", WEB, "get", "pods", "-o", "wide")


async def _reach(stage: Stage) -> ServiceAddress:
    """The first way that works: the Service's cluster IP, or a port of a node."""
    stage.show.title("Pods behind a Service")
    kubectl = stage.tools.kubectl
    path = "jsonpath={.spec.clusterIP} {.spec.ports[0].port} {.spec.ports[0].nodePort}"
    inner = (await kubectl("-n", WEB, "get", "service", "web", "-o", path, quiet=True)).split()
    outer = await kubectl("-n", WEB, "get", "service", "web-outside", "-o", path, quiet=True)
    doors = []
    if not stage.spec.user_namespace:  # cluster IPs only work in pods there
        doors.append(ServiceAddress(inner[0], int(inner[1]), _node_namespace(stage)))
        await _ask(stage, "ClusterIP", doors[0], 2)
    for number in range(1, stage.spec.nodes + 1):
        doors.append(ServiceAddress(stage.place.outer_address(number), int(outer.split()[2])))
        await _ask(stage, f"NodePort of node-{number}", doors[-1], 2)
    return doors[0]


def _node_namespace(stage: Stage) -> str | None:
    """The network namespace in which cluster IPs work: as root, that of a node."""
    if not stage.spec.bridged:
        return None
    from k8slite.network.addresses import namespace_name
    from k8slite.network.namespaces import path_of

    return path_of(namespace_name(stage.layout.network(stage.spec.name), "node-1"))


async def _ask(stage: Stage, what: str, door: ServiceAddress, pods_min: int) -> None:
    where = " from node-1" if door.netns else ""
    with stage.show.step(f"{REQUESTS} requests to the {what}, {door}{where}") as results:
        answers: Counter[str] = Counter()
        with _bounded(f"{door} does not answer"):
            while not answers:
                try:
                    answers[await fetch(door)] += 1
                except (OSError, trio.TooSlowError):
                    await trio.sleep(0.1)  # the proxies may not have updated their rules yet
        for _ in range(REQUESTS - 1):
            try:
                answers[await fetch(door)] += 1
            except (OSError, trio.TooSlowError) as error:
                raise GuaranteeViolated(f"a request to {door} failed: {error}") from error
        results.append("  ".join(f"{pod}: {count}" for pod, count in sorted(answers.items())))
    if len(answers) < pods_min:
        raise GuaranteeViolated(f"only {len(answers)} of the pods answered at {door}")


@contextmanager
def _bounded(words: str) -> Iterator[None]:
    try:
        with trio.fail_after(RECOVERY_SECONDS):
            yield
    except trio.TooSlowError:
        raise GuaranteeViolated(f"{words} after {RECOVERY_SECONDS:.0f} s") from None


# --- chaos ---------------------------------------------------------------------------------------


async def _recover(
    stage: Stage,
    what: str,
    kill: Callable[[], Awaitable[str]],
    recovered: Callable[[str], Awaitable[str]],
) -> None:
    """Kill a process, measure the time until `recovered` is true, and wait for its restart."""
    with stage.show.step(f"SIGKILL to {what}") as results:
        killed_at = trio.current_time()
        victim = await kill()
        with _bounded(f"{what}: no recovery"):
            outcome = await recovered(victim)
            seconds = trio.current_time() - killed_at
            written = stage.writes.total
            while stage.writes.total < written + 10:  # and writes succeed
                await trio.sleep(0.02)
        now = trio.current_time()
        gap = longest_gap(stage.writes.acknowledged_at, killed_at, now)
        failed = stage.requests.failed_since(killed_at)
        stage.recoveries.append(Recovery(f"{what} ({victim})", seconds, gap, failed))
        results.append(f"{victim} was killed; {outcome} after {seconds:.1f} s")
        results.append(
            f"longest pause between acknowledged writes {gap:.2f} s, failed requests {failed}"
        )
        with _bounded(f"{victim} did not restart"):
            await _back(stage, victim)


async def _back(stage: Stage, component: str) -> None:
    """Restart the component; for containers the node does that."""
    if component not in (await stage.tools.status())["components"]:
        return
    await stage.tools.k8slite("chaos", "resume", component)
    while (await stage.tools.status())["components"][component]["state"] != "running":
        await trio.sleep(0.2)


async def _new_leader(stage: Stage, role: str, victim: str) -> str:
    while True:
        components: dict[str, Any] = (await stage.tools.status())["components"]
        for component, row in components.items():
            if row["role"] == role and component != victim and _leads(row):
                return component
        await trio.sleep(0.05)


async def _kill_raft_leader(stage: Stage) -> None:
    async def recovered(victim: str) -> str:
        leader = await _new_leader(stage, "raftkv", victim)
        return f"{leader} leads the store"

    await _recover(stage, "the Raft leader", lambda: stage.tools.kill("raft-leader"), recovered)


async def _kill_scheduler(stage: Stage) -> None:
    async def recovered(victim: str) -> str:
        await _create(stage, NEW_POD)
        while True:
            pod = await _get(stage, PODS, "after-scheduler", WEB)
            if pod is not None and pod["spec"].get("nodeName"):
                break
            await trio.sleep(0.05)
        holder = await _holder(stage, "kube-scheduler")
        if holder == victim:
            raise GuaranteeViolated(f"{victim} is dead and still holds the Lease")
        return f"{holder} leads, and has bound a new pod to {pod['spec']['nodeName']}"

    await _recover(
        stage, "the active scheduler", lambda: stage.tools.kill("scheduler-leader"), recovered
    )


async def _kill_controller_manager(stage: Stage) -> None:
    async def recovered(victim: str) -> str:
        await stage.tools.kubectl("-n", WEB, "scale", "deployment/web", "--replicas=4", quiet=True)
        while True:
            web = await _get(stage, DEPLOYMENTS, "web", WEB)
            if web is not None and web["status"].get("readyReplicas") == 4:
                break
            await trio.sleep(0.05)
        holder = await _holder(stage, "kube-controller-manager")
        if holder == victim:
            raise GuaranteeViolated(f"{victim} is dead and still holds the Lease")
        return f"{holder} leads, and has scaled the Deployment to 4 ready pods"

    await _recover(
        stage,
        "the active controller manager",
        lambda: stage.tools.kill("controller-manager-leader"),
        recovered,
    )


async def _kill_apiserver(stage: Stage) -> None:
    async def recovered(victim: str) -> str:
        await stage.tools.kubectl("-n", WEB, "get", "pods", quiet=True)
        return "the others answer kubectl"

    target = f"apiserver-{min(2, stage.spec.control_planes)}"
    await _recover(stage, "an apiserver", lambda: stage.tools.kill(target), recovered)


async def _kill_container(stage: Stage) -> None:
    pods = (await stage.api.list(PODS, WEB, labels="app=web")).items
    pod = next((p for p in pods if p["spec"]["nodeName"] == "node-1"), pods[0])
    node, container = pod["spec"]["nodeName"], pod["status"]["containerStatuses"][0]
    restarts = container["restartCount"]

    async def kill() -> str:
        container_id = container["containerID"].rpartition("/")[2]
        hidden = stage.spec.user_namespace
        pid = first_process(stage.layout, node, container_id, hidden=hidden)
        if not pid:
            raise GuaranteeViolated(f"container {container_id} of {name(pod)} has no process")
        os.kill(pid, signal.SIGKILL)
        return f"{name(pod)} on {node}"

    async def recovered(victim: str) -> str:
        while True:
            now = await _get(stage, PODS, name(pod), WEB)
            if now is not None:
                status = now["status"]["containerStatuses"][0]
                if status["restartCount"] > restarts and status["ready"]:
                    return "its container is restarted and ready"
            await trio.sleep(0.05)

    await _recover(stage, "a node's container", kill, recovered)


async def _get(stage: Stage, kind: Any, each: str, namespace: str) -> Obj | None:
    try:
        return await stage.api.get(kind, each, namespace)
    except REQUEST_ERRORS:
        return None


async def _create(stage: Stage, obj: Obj) -> None:
    """Create an object, with retries."""
    while await _get(stage, PODS, name(obj), WEB) is None:
        with contextlib.suppress(*REQUEST_ERRORS):
            await stage.api.create(PODS, obj)


async def _holder(stage: Stage, lease: str) -> str:
    found = await stage.api.get(LEASES, lease, "kube-system")
    holder: str = found["spec"].get("holderIdentity") or ""
    return holder


# --- checks --------------------------------------------------------------------------------------


def _print_recoveries(stage: Stage) -> None:
    show = stage.show
    show.title("How long each recovery took")
    heading = f"{'KILLED':60}{'RECOVERED AFTER':>16}{'WRITES PAUSED':>15}{'FAILED REQUESTS':>17}"
    show.lines(heading)
    for each in stage.recoveries:
        show.lines(
            f"{each.killed:60}{each.seconds:14.1f} s{each.write_gap:13.2f} s"
            f"{each.failed_requests:17}"
        )
    answers = stage.requests.answers
    failed = len(stage.requests.failed_at)
    show.lines(
        f"The Service answered {sum(answers.values())} requests from {len(answers)} pods; "
        f"{failed} failed."
    )


async def _verify_writes(stage: Stage) -> None:
    show, writes = stage.show, stage.writes
    show.title("Every acknowledged write still exists")
    for number in range(1, stage.spec.control_planes + 1):
        address = stage.place.apiserver(number)
        with show.step(f"{writes.total} acknowledged writes, read through apiserver-{number}") as r:
            async with open_client(_client_config(stage.layout, address), OsHost("demo")) as api:
                objects = await writes.verify(api, WRITES)
            r.append(
                f"{objects} objects; {len(writes.unknown)} writes without an answer, "
                f"{writes.refused} refused: not counted"
            )


async def _scale_and_delete(stage: Stage) -> None:
    kubectl = stage.tools.kubectl
    stage.show.title("Scale and delete")
    await kubectl("-n", WEB, "scale", "deployment/web", "--replicas=5")
    await kubectl("-n", WEB, "rollout", "status", "deployment/web", "--timeout=60s")
    await kubectl("-n", WEB, "get", "pods", "-o", "wide")
    await kubectl("-n", WEB, "delete", "-f", str(EXAMPLE))
    with stage.show.step(f"kubectl delete namespace {WEB} {WRITES}"):
        await kubectl("delete", "namespace", WEB, WRITES, "--timeout=60s", quiet=True)


# --- end -----------------------------------------------------------------------------------------


async def _end(show: Show, tools: Tools, layout: Layout, rules_before: list[str]) -> None:
    show.title("The end")
    with show.step("k8slite down"):
        await tools.k8slite("down")
    with show.step(
        "Check that nothing is left: processes, namespaces, interfaces, mounts, rules, files"
    ):
        left = leftovers(NAME, layout)
        left += [rule for rule in rules_of_ours() if rule not in rules_before]
        if layout.root.exists():
            left.append(f"directory {layout.root}")
        if left:
            raise GuaranteeViolated(f"not removed: {'; '.join(left)}")


async def _end_quietly(tools: Tools) -> None:
    """After a failure: stop everything, but keep the logs."""
    try:
        await tools.k8slite("stop")
    except GuaranteeViolated as error:
        tools.show.lines(str(error))
