"""Observes a running cluster and carries out steps, through its supervisor, store and API."""

from __future__ import annotations

import contextlib
import math
import tempfile
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import ENDPOINT_SLICES, LEASES, NODES, PODS
from k8slite.api.meta import Obj
from k8slite.api.status import CONFLICT, NOT_FOUND, ApiError, ignoring
from k8slite.client.client import Client, open_client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cloud.nodes import marks_on
from k8slite.cluster.changes import steps
from k8slite.cluster.changes.configuring import capacity_of
from k8slite.cluster.changes.node_plan import DRAINING, node_of, pod_of
from k8slite.cluster.changes.runner import NotChanged, NotYet, Unfinished
from k8slite.cluster.changes.view import Node, View, view_of
from k8slite.cluster.components.context import Context
from k8slite.cluster.control_socket import control, requests
from k8slite.cluster.control_socket.messages import Request
from k8slite.cluster.distribution import distribution_of
from k8slite.cluster.nodes.machines import marks_of
from k8slite.cluster.settings.spec import ClusterSpec, Component
from k8slite.cluster.state.layout import Layout
from k8slite.cluster.store.interface import StoreAdmin
from raftkv.base.linux.host import OsHost
from raftkv.base.starvation import stretched
from raftkv.errors import KvError

T = TypeVar("T")

SAVE_SECONDS: Final = 3.0
"""After Ctrl-C, the supervisor gets this long to save a change, so the advice can leave it out."""
SUPERVISOR_SECONDS: Final = 300.0
"""The timeout of a step. An API server may take a minute to finish its requests and stop."""
STORE_SECONDS: Final = 5.0
API_SECONDS: Final = 15.0
CONFIGURE_SECONDS: Final = 60.0
HANDOVER_SECONDS: Final = 0.2
REQUESTS_MAX: Final = 16
SNAPSHOT_FILE: Final = "before-change.db"


class LiveCluster:
    """The runner's `Cluster`. Created by `open_cluster`."""

    def __init__(self, context: Context, api: Client, damage: Mapping[int, str]) -> None:
        self._context = context
        self._api = api
        self.damage = damage
        """Why members must be replaced, by their IDs."""
        self._nodes: dict[str, Obj] = {}
        self._draining: dict[str, Node] = {}
        self._led_at = math.inf
        self.evicted: list[steps.Pod] = []
        self.forced: dict[str, Any] | None = None
        """The report of a forced quorum or of a restore, once it has run."""
        self._needs_snapshot = context.spec.upstream
        self.warnings: list[str] = []

    async def observe(self, *, nodes: bool) -> View:
        view = view_of(await self._ask(requests.Observe()), self.damage)
        now = trio.current_time()
        # A store that was just rebuilt has its majority, however long it takes to start.
        self._led_at = now if view.leader or self.forced else min(self._led_at, now)
        view = attrs.evolve(
            view, leaderless_seconds=now - self._led_at, needs_snapshot=self._needs_snapshot
        )
        if not nodes:
            return view
        self._nodes = {meta.name(n): n for n in (await _api(partial(self._api.list, NODES))).items}
        found = {name: node_of(node) for name, node in self._nodes.items()}
        # The cloud controller may delete the Node of a stopped machine first, and leaves its pods.
        # So such a node stays in the view until `_delete_nodes` has finished with it.
        running = set(map(view.node_name, view.node_numbers()))
        found = {name: node for name, node in self._draining.items() if name not in running} | found
        self._draining = {name: node for name, node in found.items() if node.draining}
        pods = map(pod_of, await self._pods_on(set(self._draining)))
        return attrs.evolve(view, nodes=found, pods=tuple(pod for pod in pods if pod is not None))

    async def _pods_on(self, nodes: set[str]) -> list[Obj]:
        if not nodes:
            return []
        fields = f"spec.nodeName={min(nodes)}" if len(nodes) == 1 else ""
        pods = await _api(partial(self._api.list, PODS, fields=fields))
        return [pod for pod in pods.items if pod["spec"].get("nodeName") in nodes]

    async def carry_out(self, step: steps.Step) -> None:
        match step:
            case steps.SaveSnapshot():
                await self._save_snapshot()
            case steps.Resize():
                await self._ask(requests.Resize(step.control_planes, step.nodes))
            case steps.SetControlPlanes():
                await self._ask(requests.SetControlPlanes(step.numbers))
            case steps.ReplaceControlPlane():
                await self._ask(requests.ReplaceControlPlane(step.number))
            case steps.SetNodes():
                await self._ask(requests.SetNodes(step.numbers))
            case steps.Restart():
                await self._ask(requests.Restart(step.component))
            case steps.ReplaceMember():
                await self._ask(requests.ReplaceMember(step.component))
            case steps.ForceQuorum(survivor=survivor):
                force = requests.ForceQuorumFrom(survivor) if survivor else requests.ForceQuorum()
                self.forced = await self._ask(force)
            case steps.MoveLeader(to=to):
                await self._in_store(lambda store: store.move_leader(to))
                await trio.sleep(HANDOVER_SECONDS)
            case steps.RemoveMember(id=id_):
                await self._in_store(lambda store: store.member_remove(id_))
            case steps.Cordon():
                await _for_each(self._cordon, step.nodes)
            case steps.Uncordon():
                await _for_each(self._uncordon, step.nodes)
            case steps.Evict():
                await _for_each(self._evict, step.pods)
            case steps.DeleteNodes():
                await self._delete_nodes(step.nodes)
            case _:
                raise AssertionError(f"{step} is not an action")

    async def _save_snapshot(self) -> None:
        """Try once, since the change may be what a failing store needs in order to work again."""
        self._needs_snapshot = False
        target = self._context.layout.data(SNAPSHOT_FILE)
        try:
            with tempfile.TemporaryDirectory(dir=target.parent, prefix=".snapshot-") as scratch:
                saved = trio.Path(scratch, SNAPSHOT_FILE)
                await saved.touch(0o600)
                await self._ask(requests.SaveEtcdSnapshot(str(saved)))
                await saved.replace(target)
        except (NotChanged, OSError) as error:
            self.warnings.append(f"no snapshot of etcd was saved before the change: {error}")

    async def restore_snapshot(self, snapshot: Path) -> None:
        """Start a new store from a snapshot of etcd. Raises NotChanged."""
        self.forced = await self._ask(requests.RestoreSnapshot(str(snapshot)))

    async def _ask(self, request: Request[T]) -> T:
        answered = threading.Event()

        def ask() -> T:
            try:
                return control.ask(self._context.layout.socket, request, seconds=SUPERVISOR_SECONDS)
            finally:
                answered.set()

        try:
            return await trio.to_thread.run_sync(ask, abandon_on_cancel=True)
        except KeyboardInterrupt:
            await trio.to_thread.run_sync(answered.wait, SAVE_SECONDS)
            raise
        except control.NotRunning as error:
            raise Unfinished("the cluster has stopped: start it with `k8slite start`") from error
        except control.Refused as error:
            raise NotChanged(str(error)) from error
        except TimeoutError as error:
            raise NotChanged("the supervisor does not answer: `k8slite logs supervisor`") from error

    async def _in_store(self, request: Callable[[StoreAdmin], Awaitable[None]]) -> None:
        distribution = distribution_of(self._context.spec)
        try:
            with trio.fail_after(STORE_SECONDS):
                async with distribution.open_store_admin(self._context) as store:
                    await request(store)
        except KvError as error:
            raise NotYet(f"the store refuses: {error}") from error
        except trio.TooSlowError as error:
            raise NotYet("the store does not answer") from error

    # --- nodes ----------------------------------------------------------------------------------

    async def configure(self, old: ClusterSpec, new: ClusterSpec) -> None:
        """Apply the changes of `with_changeable`, until Nodes show them. Raises NotChanged."""
        await self._ask(requests.Configure(new))
        with trio.move_on_after(stretched(CONFIGURE_SECONDS)):
            while True:
                with contextlib.suppress(NotYet):
                    if await _api(partial(self._nodes_follow, old, new)):
                        return
                await trio.sleep(HANDOVER_SECONDS)
        raise NotChanged("the change is saved, but Nodes do not show it yet: see `k8slite status`")

    async def _nodes_follow(self, old: ClusterSpec, new: ClusterSpec) -> bool:
        if old.node_settings == new.node_settings:
            return True
        nodes = {meta.name(node): node for node in (await self._api.list(NODES)).items}
        late = False
        for number in new.node_numbers:
            if (node := nodes.get(name := new.node_name(number))) is None:
                continue
            capacity = (node.get("status") or {}).get("capacity") or {}
            before = capacity_of(old, number)
            now = capacity_of(new, number)
            # A kubelet keeps the resources that it does not know, as others may have added them.
            if gone := {k: None for k in before if "/" in k and k in capacity and k not in now}:
                patch = {"status": {"capacity": gone, "allocatable": gone}}
                await self._api.patch(NODES, name, None, patch, subresource="status")
            late |= marks_on(node) != marks_of(new, number) or not now.items() <= capacity.items()
        return not late

    async def _cordon(self, name: str) -> None:
        cordoned = (self._nodes[name].get("spec") or {}).get("unschedulable")
        before = "unschedulable" if cordoned else "schedulable"
        patch = {"metadata": {"annotations": {DRAINING: before}}, "spec": {"unschedulable": True}}
        await self._api.patch(NODES, name, None, patch)

    async def _uncordon(self, name: str) -> None:
        patch: Obj = {"metadata": {"annotations": {DRAINING: None}}}
        if meta.annotations(self._nodes[name])[DRAINING] != "unschedulable":
            patch["spec"] = {"unschedulable": None}
        await self._api.patch(NODES, name, None, patch)

    async def _evict(self, pod: steps.Pod) -> None:
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod.name, "namespace": pod.namespace},
            "deleteOptions": {"preconditions": {"uid": pod.uid}},
        }
        try:
            await self._api.create(PODS, eviction, name=pod.name, subresource="eviction")
        except ApiError as error:
            if error.code in (NOT_FOUND, CONFLICT):
                return  # it has ended or changed, which the next observation shows
            causes = (error.details or {}).get("causes") or [{"message": error.message}]
            raise NotYet(f"cannot evict {pod}: {causes[0]['message']}") from error
        self.evicted.append(pod)

    async def _delete_nodes(self, names: Sequence[str]) -> None:
        """Delete Nodes, their Leases, and their pods, which would otherwise stay a minute."""

        async def delete_pod(pod: Obj) -> None:
            name = meta.name(pod)
            namespace = meta.namespace(pod)
            await self._api.delete(PODS, name, namespace, grace_period_seconds=0, uid=meta.uid(pod))

        await _for_each(partial(self._api.delete, NODES), names)
        await _for_each(lambda name: self._api.delete(LEASES, name, "kube-node-lease"), names)
        slices = [f"kube-dns-{name}" for name in names]  # or Prometheus would keep their targets
        await _for_each(lambda name: self._api.delete(ENDPOINT_SLICES, name, "kube-system"), slices)
        await _for_each(delete_pod, await self._pods_on(set(names)))
        for name in names:
            self._draining.pop(name, None)


async def _api(request: Callable[[], Awaitable[T]]) -> T:
    """Make a request to the API. Raises NotYet."""
    try:
        with trio.fail_after(API_SECONDS):
            return await request()
    except REQUEST_ERRORS as error:
        raise NotYet(f"the API fails: {error}") from error
    except trio.TooSlowError as error:
        raise NotYet("the API does not answer") from error


async def _for_each(request: Callable[[T], Awaitable[object]], items: Iterable[T]) -> None:
    """Make the request for all items that still exist. Raises the NotYet of the first item."""
    limiter = trio.CapacityLimiter(REQUESTS_MAX)
    failures: dict[int, NotYet] = {}

    async def unless_gone(item: T) -> None:
        with ignoring(NOT_FOUND):
            await request(item)

    async def make(index: int, item: T) -> None:
        try:
            async with limiter:
                await _api(partial(unless_gone, item))
        except NotYet as failure:
            failures[index] = failure

    async with trio.open_nursery() as nursery:
        for index, item in enumerate(items):
            nursery.start_soon(make, index, item)
    if failures:
        raise failures[min(failures)]


@asynccontextmanager
async def open_cluster(layout: Layout, damage: Mapping[int, str]) -> AsyncIterator[LiveCluster]:
    """Connect to a running cluster in order to change it. Raises NoSuchCluster, OSError.

    `damage` says why members must be replaced, by their ids.
    """
    spec, place = layout.read()
    context = Context(Component("apiserver", 1), spec, place, layout, OsHost("k8slite"))
    config = attrs.evolve(context.admin_client(), user_agent="k8slite")
    async with open_client(config, context.host) as api:
        yield LiveCluster(context, api, damage)
