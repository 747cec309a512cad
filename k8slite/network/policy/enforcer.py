"""Watches NetworkPolicies and applies them with nft, in the node's network namespace.

Level-triggered: changes only trigger a new plan. Pods and namespaces are only watched if there are
policies, so a cluster without any has just one idle watch.

Failed updates are retried, and the previous rules remain meanwhile, as rules change in one
transaction. If the rules are removed by others, the next periodic check restores them.
"""

from __future__ import annotations

import contextlib
import logging
import subprocess
from collections.abc import Sequence
from typing import Final

import trio

from k8slite.api.kinds import NAMESPACES, NETWORK_POLICIES, PODS
from k8slite.api.meta import Obj, labels, uid
from k8slite.client.informer import Informer, SharedInformers
from k8slite.network.policy.api_balancer import ApiBalancer
from k8slite.network.policy.plan import PodView, is_of, make_plan, view_of_pod
from k8slite.network.policy.rules import TABLE, Ruleset, changes, in_family, make_rules

log = logging.getLogger(__name__)

GATHER_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 5.0
LOOK_SECONDS: Final = 30.0
STARTING_SECONDS: Final = 60.0
"""After this time, a starting pod's address is free for another pod that the API gives it to."""
CATCH_UP_SECONDS: Final = 0.02


class WriteFailed(Exception):
    """nft failed or is not installed; the text is its message."""


class PolicyWriter:
    """Keeps the last written rules. `command` precedes nft, to enter a namespace in tests."""

    def __init__(self, family: str = "IPv4", *, command: Sequence[str] = ()) -> None:
        self.family = family
        self._command = list(command)
        self._written: Ruleset | None = None

    async def write(self, wanted: Ruleset) -> None:
        """Update the nftables rules to match `wanted`. Raises WriteFailed."""
        text = changes(self._written, wanted)
        if text:
            self._written = None  # unknown in case this fails
            await self._nft("-f", "-", text=text)
        self._written = wanted

    async def check(self) -> None:
        """Check whether the rules still exist."""
        try:
            table = in_family(self.family, TABLE).split()
            there = await self._nft("list", "chain", *table, "forward")
        except WriteFailed:
            there = ""
        if self._written is not None and "@ingress" not in there:
            log.warning("rules of network policies are gone, writing them again")
            self._written = None

    async def cleanup(self) -> None:
        """Remove our table, including that of earlier runs. Raises WriteFailed."""
        self._written = None
        await self._nft("-f", "-", text=f"add table {TABLE}\ndelete table {TABLE}\n")

    async def _nft(self, *arguments: str, text: str = "") -> str:
        command = [*self._command, "nft", *arguments]
        try:
            done = await trio.run_process(
                command,
                stdin=in_family(self.family, text).encode(),
                capture_stdout=True,
                capture_stderr=True,
                check=False,
            )
        except (OSError, subprocess.SubprocessError) as error:
            raise WriteFailed(f"network policies need nft: {error}") from error
        if done.returncode:
            raise WriteFailed(f"nft failed: {done.stderr.decode(errors='replace').strip()}")
        return done.stdout.decode(errors="replace")


class Enforcer:
    """Maintains the rules for the node's pods in one IP family, until cancelled."""

    def __init__(
        self,
        informers: SharedInformers,
        node: str,
        writer: PolicyWriter,
        balancer: ApiBalancer | None = None,
    ) -> None:
        self._balancer = balancer
        self._informers = informers
        self._node = node
        self._writer = writer
        self._policies = informers.of(NETWORK_POLICIES)
        self._policies.add_handler(self._policy_changed)
        self._pods: Informer | None = None
        self._namespaces: Informer | None = None
        self._views: dict[str, PodView] = {}
        self._starting: dict[str, tuple[PodView, float]] = {}
        """Starting pods by uid, whose address is not yet in the API, and when to drop them."""
        self._waiting: list[trio.Event] = []
        self._dirty = trio.Event()
        self.closed = 0
        """The number of local pods that are restricted in at least one direction."""
        self.problems: list[str] = []

    def _policy_changed(self, old: Obj | None, new: Obj | None) -> None:
        if old is None or new is None or old.get("spec") != new.get("spec"):
            self._dirty.set()

    def _pod_changed(self, old: Obj | None, new: Obj | None) -> None:
        pod = new or old
        assert pod is not None
        key = f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
        view = view_of_pod(pod, self._writer.family) if new is not None else None
        if view is not None or new is None:
            self._starting.pop(uid(pod), None)
        if view != self._views.get(key):
            if view is None:
                del self._views[key]
            else:
                self._views[key] = view
            self._dirty.set()

    def _namespace_changed(self, old: Obj | None, new: Obj | None) -> None:
        if old is None or new is None or labels(old) != labels(new):
            self._dirty.set()

    async def run(self) -> None:
        await self._policies.wait_synced()
        await self._wait_for_policies()
        while True:
            self._dirty = trio.Event()
            again = LOOK_SECONDS if await self._enforce() else RETRY_SECONDS
            await trio.sleep(GATHER_SECONDS)
            with trio.move_on_after(again):
                await self._dirty.wait()
                continue
            await self._writer.check()

    async def admit(self, pod: Obj) -> None:
        """Wait until the policies apply to a starting pod of this node, given by its `uid`,
        `namespace`, `name`, `labels` and `ips`. `policies` has the least revision of some policies.
        """
        await self._policies.wait_synced()
        while not all(self._knows(*policy) for policy in pod["policies"].items()):
            await trio.sleep(CATCH_UP_SECONDS)
        ip = next((ip for ip in pod["ips"] if is_of(self._writer.family, ip)), "")
        if not len(self._policies) or not ip:
            return
        view = PodView(pod["namespace"], ip, self._node, pod["labels"], {})
        others = {key: each for key, each in self._starting.items() if each[0].ip != ip}
        ends_at = trio.current_time() + STARTING_SECONDS
        self._starting = {**others, pod["uid"]: (view, ends_at)}
        done = trio.Event()
        self._waiting.append(done)
        self._dirty.set()
        await done.wait()

    def _knows(self, key: str, revision: int) -> bool:
        policy = self._policies.get(key)
        return policy is not None and int(policy["metadata"]["resourceVersion"]) >= revision

    async def _wait_for_policies(self) -> None:
        if not len(self._policies):
            with contextlib.suppress(WriteFailed):  # without nft, nothing was ever written
                await self._writer.cleanup()
        while not len(self._policies):
            self._dirty = trio.Event()
            await self._dirty.wait()
        self._pods = self._informers.of(PODS, trim=trim_pod)
        self._namespaces = self._informers.of(NAMESPACES)
        self._pods.add_handler(self._pod_changed)
        self._namespaces.add_handler(self._namespace_changed)
        await self._pods.wait_synced()
        await self._namespaces.wait_synced()

    async def _enforce(self) -> bool:
        assert self._namespaces is not None
        waiting, self._waiting = self._waiting, []
        now = trio.current_time()
        pods = [self._views[key] for key in sorted(self._views)]
        # While the API is out of reach, only these entries keep the policies on the new pods.
        taken = {view.ip for view in pods}
        self._starting = {
            key: (view, ends_at)
            for key, (view, ends_at) in self._starting.items()
            if now < ends_at or view.ip not in taken
        }
        pods += [view for view, _ in self._starting.values()]
        family = self._writer.family
        namespaces = self._namespaces.list()
        plan = make_plan(self._policies.list(), pods, namespaces, self._node, family)
        if self._balancer is not None:
            plan = self._balancer.extend(plan)
        problems: list[str] = []
        try:
            await self._writer.write(make_rules(plan))
            self.closed = len(plan.ingress.keys() | plan.egress.keys())
        except WriteFailed as error:
            problems = [str(error)]
            self._waiting += waiting
            if problems != self.problems:
                log.warning("node=%s problem=%s", self._node, error)
        else:
            for each in waiting:
                each.set()
        self.problems = problems
        return not problems


def trim_pod(pod: Obj) -> Obj:
    """Reduce a pod to what policies need, since all pods of the cluster are cached."""
    metadata = pod["metadata"]
    spec = pod["spec"]
    status = pod.get("status") or {}
    kept = ("name", "namespace", "uid", "resourceVersion", "labels", "deletionTimestamp")

    def ports(containers: list[Obj] | None) -> list[Obj]:
        return [{"ports": each["ports"]} for each in containers or () if each.get("ports")]

    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {field: metadata[field] for field in kept if field in metadata},
        "spec": {
            "nodeName": spec.get("nodeName", ""),
            "hostNetwork": spec.get("hostNetwork", False),
            "containers": ports(spec.get("containers")),
            "initContainers": ports(spec.get("initContainers")),
        },
        "status": {
            field: status[field] for field in ("podIP", "podIPs", "phase") if field in status
        },
    }
