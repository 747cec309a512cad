"""Reads what is behind a Service, and waits until it serves."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import NODES, PODS, SERVICES
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.timings import Timings
from k8slite.grammar.fields import Invalid, duration_text, unknown
from k8slite.lab.experiments.progress import say
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.replies import Failure
from k8slite.lab.journal.verdict import Cause
from k8slite.lab.objects.replacement import delete_pods
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.startup import WORKLOADS, list_all
from k8slite.lab.objects.templates import REPLICATED, Template, startup_seconds, templates_in
from k8slite.lab.preflight.policies import blocking, opening
from k8slite.lab.preflight.references import as_flag
from k8slite.lab.runner.observers.availability import ZONE
from k8slite.lab.service_tests.rollback import Rollback
from k8slite.lab.service_tests.scenarios import Backends, Deployed, why_not_deleted
from k8slite.lab.service_tests.waiting import Waiter
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.workloads.http import GOOD_REQUESTS, HttpLoad
from k8slite.lab.workloads.loads import open_clients
from k8slite.lab.workloads.workload import Failed, NotReady, NotSent
from k8slite.lab.world import World, WorldError
from k8slite.lab.worlds.services import port_doubt, port_of

RECOVERY_SECONDS: Final = 60.0
"""The usual wait between tests, when no image has to be pulled any more."""
ATTEMPTS: Final = 6
"""How often the Service may reject a request before the request is taken to be wrong."""


@attrs.define
class Survey:
    """Looks at the Service of a load. It remembers the workloads as `read` found them."""

    load: HttpLoad
    dependencies: Sequence[str]
    timings: Timings
    rollback: Rollback = attrs.Factory(Rollback)
    waiter: Waiter = attrs.Factory(Waiter)
    awaits_services: bool = False
    """Whether an operator may still create the Services."""
    has_damaged_pods: bool = False
    """Whether a failed test may have left pods with dead connections or a crash back-off."""
    keeps_data: bool = False
    """See `Deployed.keeps_data`."""
    _workloads: Sequence[Template] = ()
    _rejections: int = 0

    @property
    def _service(self) -> str:
        return "/".join(self.load.address[:2])

    async def wait_until_serving(self, world: World) -> None:
        """Wait for ready pods and good responses. Raises NotReady, and Invalid for a wrong flag."""
        self._rejections = 0
        async with world.open_api(2) as client:
            await self.waiter.until(
                partial(self._attempt, client, world),
                client,
                lambda obj: any(meta.uid(obj) == meta.uid(w.owner) for w in self._workloads),
                subject=self._service,
                request_seconds=GOOD_REQUESTS * self.load.timeout,
            )
        self.waiter.usual = RECOVERY_SECONDS

    async def _attempt(self, client: Client, world: World) -> None:
        backends = await self._backends(client)
        services = {meta.key(obj): obj for obj in (await client.list(SERVICES)).items}
        self._workloads = [
            template
            for template in templates_in(await list_all(client, WORKLOADS))
            if any(template.is_behind(services[found.service]) for found in backends)
        ]
        self.waiter.startup = startup_seconds(self._workloads)
        if problem := _why_unready(*backends) or _why_too_few(self._workloads):
            raise NotReady(problem)
        request = f"{self.load.method} {self.load.path}"
        try:
            error = await self._try_requests(world)
        except trio.TooSlowError:
            await self._check_policies(services[self._service], client)
            limit = duration_text(self.load.timeout)
            raise NotReady(f"{request} gets no response within {limit} (--timeout)") from None
        problem = f"{request} fails with {error}"
        self._rejections += error is not None and error.reply.blames_request
        if self._rejections >= ATTEMPTS:
            raise Invalid(f"{problem} before any fault: set --path, --header or --status")
        if error:
            doubt = port_doubt(services[self._service], self.load.address[2], self._workloads)
            is_relevant = doubt and error.reply.failure is not Failure.STATUS
            raise NotReady(f"{problem} ({doubt})" if is_relevant else problem)

    async def _check_policies(self, service: Obj, client: Client) -> None:
        """Raise NotReady if a NetworkPolicy drops the load, which comes from the nodes."""
        policies = await list_all(client, ["networkpolicies.networking.k8s.io"])
        port = port_of(service, self.load.address[2])["targetPort"]
        for pod in (pod for pod in self._workloads if pod.is_behind(service)):
            node = pod.owner.get("status", {}).get("hostIP")
            if node and (found := blocking(pod, port, node, policies)):
                raise NotReady(
                    f"NetworkPolicy {', '.join(map(meta.key, found))} does not admit the load, "
                    f"which comes from the nodes, to port {port}. To admit it, give this to "
                    "k8slite, or with --name to `kubectl apply`: "
                    f"{as_flag(opening(found[0], port))}",
                    cause=Cause.BROKEN,
                )

    async def reset(self, world: World) -> None:
        """Replace damaged pods, whose errors the next test would take for its own."""
        if not self.has_damaged_pods:
            return
        self.has_damaged_pods = False
        async with world.open_api(2) as client:
            own, *_ = await self._backends(client)
            pods = [pod for pod in own.pods if not why_not_deleted(pod, keeps_data=self.keeps_data)]
            if pods:
                say(f"replacing the pods of {self._service}")
                with trio.move_on_after(RECOVERY_SECONDS):
                    await delete_pods(pods, client)

    async def _try_requests(self, world: World) -> Failed | None:
        async with open_clients([self.load], world, JournalWriter(None, trio.current_time)) as made:
            try:
                await made[0].prepare()
            except Failed as error:
                return error
            except NotSent as error:
                return Failed(str(error))
        return None

    async def _backends(self, client: Client) -> list[Backends]:
        services = {meta.key(each): each for each in (await client.list(SERVICES)).items}
        found = []
        for key in (self._service, *self.dependencies):
            if key not in services:
                problem = unknown("Service", key, services)
                raise NotReady(problem) if self.awaits_services else Invalid(problem)
            selector = ",".join(map("=".join, services[key]["spec"].get("selector", {}).items()))
            if key == self._service and not selector:
                raise Invalid(f"the Service {key} has no selector, so it has no pods to test")
            namespace = meta.namespace(services[key])
            pods = (await client.list(PODS, namespace, labels=selector)).items if selector else []
            real = PodInfo.of(e for e in pods if not meta.deleting(e) and not why_no_target(e))
            alive = [pod for pod in real if not pod.has_ended]
            found.append(Backends(key, selector, alive, alive != real))
        return found

    async def read(self, world: World) -> Deployed:
        """Describe the Service and its surroundings. Raises WorldError."""
        try:
            async with world.open_api(2) as client:
                own, *others = await self._backends(client)
                nodes = [e for e in (await client.list(NODES)).items if _is_usable(e, own)]
                return Deployed(
                    own=own,
                    dependencies=others,
                    zones={meta.name(each): meta.labels(each).get(ZONE, "") for each in nodes},
                    timings=self.timings,
                    keeps_data=self.keeps_data,
                    why_no_rollout=await self.rollback.remember(own, client),
                )
        except REQUEST_ERRORS as error:
            raise WorldError(f"the Service {self._service} cannot be read: {error}") from error


def _is_usable(node: Obj, own: Backends) -> bool:
    """Whether the Service's pods run on a node, or no taint keeps pods away from it."""
    effects = {each["effect"] for each in node["spec"].get("taints") or ()} - {"PreferNoSchedule"}
    return not effects or any(pod.node == meta.name(node) for pod in own.pods)


def _why_too_few(workloads: Sequence[Template]) -> str:
    """Explain which workload has fewer pods than it, or its autoscaler's minimum, asks for."""
    for workload in workloads:
        obj = workload.owner
        ready = obj.get("status", {}).get("readyReplicas", 0)
        if obj["kind"] in REPLICATED and ready < workload.replicas:
            return f"{label_of(obj)} has {ready} of {workload.replicas} ready pods"
    return ""


def _why_unready(own: Backends, *others: Backends) -> str:
    for pod in (pod for each in (own, *others) for pod in each.pods):
        if not meta.condition_is(pod.obj, "Ready"):
            return f"{pod.name} is not ready"
    return "" if own.pods else f"no pod matches its selector {own.selector}"
