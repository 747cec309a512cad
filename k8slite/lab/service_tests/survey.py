"""Reads what is behind a Service, and waits until it serves."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import NODES, PODS, SERVICES
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.cluster.timings import Timings
from k8slite.grammar.fields import Invalid, unknown
from k8slite.lab.journal import JournalWriter
from k8slite.lab.journal.service_records import STATUS
from k8slite.lab.objects.states import why_not_started
from k8slite.lab.runner.observers.availability import ZONE
from k8slite.lab.service_tests.rollback import Rollback
from k8slite.lab.service_tests.scenarios import Backends, Deployed
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.targets.system_pods import why_no_target
from k8slite.lab.workloads.http import HttpLoad
from k8slite.lab.workloads.loads import open_clients
from k8slite.lab.workloads.workload import Failed, NotReady, NotSent
from k8slite.lab.world import World, WorldError

POLL_SECONDS: Final = 0.5
READY_SECONDS: Final = 60.0
ATTEMPTS: Final = 6
"""How often the Service may reject a request before the request is taken to be wrong."""


@attrs.define
class Survey:
    """Looks at the Service of a load. It remembers the workloads as `read` found them."""

    load: HttpLoad
    dependencies: Sequence[str]
    timings: Timings
    rollback: Rollback = attrs.Factory(Rollback)

    @property
    def _service(self) -> str:
        return "/".join(self.load.address[:2])

    async def wait_until_serving(self, world: World) -> None:
        """Wait for ready pods and good responses. Raises NotReady, and Invalid for a wrong flag."""
        problem, rejections = "the API does not answer", 0
        async with world.open_api(2) as client:
            with trio.move_on_after(READY_SECONDS):
                while rejections < ATTEMPTS:
                    with contextlib.suppress(*REQUEST_ERRORS):
                        problem = _why_unready(*await self._backends(client))
                        error = ""
                        if not problem and not (error := await self._try_requests(world)):
                            return
                        problem = (
                            problem or f"{self.load.method} {self.load.path} fails with {error}"
                        )
                        rejections += error.startswith(STATUS) and error < f"{STATUS}500"
                    await trio.sleep(POLL_SECONDS)
                raise Invalid(f"{problem} before any fault: set --path, --header or --status")
        raise NotReady(f"{self._service} does not work before the fault: {problem}")

    async def reset(self, world: World) -> None:
        """Do nothing: `wait_until_serving` notices a Service that a test has left broken."""

    async def _try_requests(self, world: World) -> str:
        async with open_clients([self.load], world, JournalWriter(None, trio.current_time)) as made:
            try:
                await made[0].prepare()
            except (Failed, NotSent, trio.TooSlowError) as error:
                return str(error) or "a timeout"
        return ""

    async def _backends(self, client: Client) -> list[Backends]:
        services = {meta.key(each): each for each in (await client.list(SERVICES)).items}
        found = []
        for key in (self._service, *self.dependencies):
            if key not in services:
                raise Invalid(unknown("Service", key, services))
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
                    why_no_rollout=await self.rollback.remember(own, client),
                )
        except REQUEST_ERRORS as error:
            raise WorldError(f"the Service {self._service} cannot be read: {error}") from error


def _is_usable(node: Obj, own: Backends) -> bool:
    """Whether the Service's pods run on a node, or no taint keeps pods away from it."""
    effects = {each["effect"] for each in node["spec"].get("taints") or ()} - {"PreferNoSchedule"}
    return not effects or any(pod.node == meta.name(node) for pod in own.pods)


def _why_unready(own: Backends, *others: Backends) -> str:
    for pod in (pod for each in (own, *others) for pod in each.pods):
        if not meta.condition_is(pod.obj, "Ready"):
            return f"{pod.name} is not ready ({why_not_started(pod.obj) or 'see its log'})"
    return "" if own.pods else f"no pod matches its selector {own.selector}"
