"""Follows the work of leaders, and records what a change of leader has left undone."""

from __future__ import annotations

import contextlib
import json
import math
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any, Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.meta import Obj
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.responses import error_of
from k8slite.lab.journal import FaultEnded, Journal, JournalWriter, Note, Record
from k8slite.lab.journal.leadership.work import NEVER_WORK, RECORDS, Work, work_of
from k8slite.lab.journal.leadership.work_items import unhandled_items
from k8slite.lab.journal.work_records import LeaderService, PodWrite, ServesWebhooks, WorkItem
from k8slite.lab.kits.leader.work import still_starting, why_unsettled
from k8slite.lab.objects.requests import (
    DISCOVERY,
    JSON,
    Resource,
    UnknownResource,
    find_resource,
    resources_in,
)
from k8slite.lab.objects.startup import list_all
from k8slite.lab.scenario.observer import Observer, ObserverContext
from k8slite.lab.scenario.steps import AppCondition, Working
from k8slite.lab.scenario.values import Scenario
from k8slite.lab.targets.pods import PodInfo
from k8slite.lab.world import World
from raftkv.base.starvation import stretched

LIST_SECONDS: Final = 10.0
POLL_SECONDS: Final = 1.0
PATIENCE_SECONDS_MIN: Final = 20.0
"""How long, at least, a new leader may make no progress with what its predecessor has left."""
POD_LABELS: Final = frozenset(
    {"statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index"}
)
"""A Service that selects one of these labels is meant for one pod, whether or not that leads."""
JUDGE_SECONDS: Final = 0.5
"""The pause between two judgements of the pods' work, each of which reads all its records."""
WEBHOOKS: Final = (
    "mutatingwebhookconfigurations.admissionregistration.k8s.io",
    "validatingwebhookconfigurations.admissionregistration.k8s.io",
)


class LeaderObserver(Observer):
    """Answers with the functions that judge the run later, from the work recorded so far."""

    kind = "leader"

    def __init__(self, context: ObserverContext) -> None:
        super().__init__(context)
        apps = context.scenario.apps
        self._watches_work = any(app.leader and app.leader.watches_work for app in apps)
        self._records: list[Record] = []
        self._judged: dict[str, tuple[float, str]] = {}
        """When each application's work was last judged, and why it was not back to normal."""
        self._handovers: dict[str, Handover] = {}

    @classmethod
    def wanted(cls, scenario: Scenario, world: World) -> bool:
        return any(app.leader for app in scenario.apps)

    async def wait_ready(self, seconds: float) -> None:
        api, journal = self.context.api, self.context.journal
        for name, app in self.context.apps.items():
            if app.wall_origin is None or not app.watched:
                continue
            if await _serve_webhooks(app.all_pods(), api):
                journal.write(ServesWebhooks(journal.now(), name))
            if app.watched.lease and app.deposed:
                work_with = partial(self._work_with, name)
                handover = Handover(name, api, journal, app.listed_pods, work_with, app.wall_origin)
                self._handovers[name] = handover
                await handover.begin(app.deposed)

    def saw_record(self, record: Record) -> None:
        if isinstance(record, FaultEnded):
            self._judged.clear()
        if self._watches_work and isinstance(record, RECORDS):
            self._records.append(record)

    def condition(self, until: AppCondition) -> tuple[bool, str] | None:
        if not isinstance(until, Working):
            return None
        holds, problem = self.context.apps[until.app].works()
        if holds and (work := self._work_with(until.app)) and (starting := still_starting(work)):
            return False, f"{starting[0]} has not joined the election yet"
        return holds, problem

    def doubt(self, app: str) -> str:
        now = self.context.journal.now()
        judged_at, why = self._judged.get(app, (-math.inf, ""))
        if self.context.apps[app].watched and now > judged_at + JUDGE_SECONDS:
            work = self._work_with(app)
            why = why_unsettled(work) if work else ""
            self._judged[app] = now, why
        return why

    async def app_recovered(self, app: str) -> None:
        if app in self._handovers:
            await self._handovers[app].finish()

    def _work_with(self, app: str, records: Sequence[Record] = ()) -> Work | None:
        now = Note(self.context.journal.now(), "")
        return work_of(Journal([*self._records, *records, now])).get(app)


async def _serve_webhooks(pods: Sequence[PodInfo], client: Client) -> bool:
    """Whether an admission webhook's Service is known to select one of these pods."""
    with trio.move_on_after(LIST_SECONDS), contextlib.suppress(*REQUEST_ERRORS):
        called = {
            (service["namespace"], service["name"])
            for configuration in await list_all(client, WEBHOOKS)
            for webhook in configuration.get("webhooks") or ()
            if (service := webhook["clientConfig"].get("service"))
        }
        return any(
            (pod.namespace, meta.name(service)) in called and selector.items() <= pod.labels.items()
            for service in (await list_all(client, ["services"]) if called else ())
            if (selector := service["spec"].get("selector"))
            for pod in pods
            if pod.namespace == meta.namespace(service)
        )
    return False


@attrs.define
class Handover:
    """Call `begin` while one pod leads, and `finish` when one leads again."""

    _app: str
    _client: Client
    _journal: JournalWriter
    _pods: Callable[[], Sequence[PodInfo]]
    _work_with: Callable[[Sequence[Record]], Work | None]
    """Returns the application's work so far, with these further records."""
    _wall_origin: float
    _specs: dict[LeaderService, Obj] = attrs.Factory(dict)
    """The spec of each Service that reached only the leader."""

    async def begin(self, leader: PodInfo) -> None:
        """Find the Services that reach only the leader, although it has standbys."""
        standbys = [pod for pod in self._pods() if pod.key != leader.key]
        with trio.move_on_after(LIST_SECONDS), contextlib.suppress(*REQUEST_ERRORS):
            for service in await list_all(self._client, ["services"]) if standbys else ():
                selector = service["spec"].get("selector")
                if not selector or meta.namespace(service) != leader.namespace:
                    continue
                reached = _reached([leader, *standbys], service["spec"])
                if reached == [leader.key] and POD_LABELS.isdisjoint(selector):
                    by_label = not _among(standbys, selector)
                    found = LeaderService(0.0, self._app, meta.key(service), by_label)
                    self._specs[found] = service["spec"]

    async def finish(self) -> None:
        """Wait while the new leader catches up, and record what is left."""
        if (work := self._work_with(())) is None:
            return
        patience = stretched(max(PATIENCE_SECONDS_MIN, 2 * work.lease_seconds))
        items: list[WorkItem] = []
        fewest = None
        with trio.move_on_after(patience) as waiting:
            while True:
                with contextlib.suppress(*REQUEST_ERRORS):
                    items = await self._list_items()
                left = self._count_left(items)
                if not left:
                    break
                if fewest is None:
                    text = "waiting until the leader has taken over its predecessor's work"
                    self._journal.write(Note(self._journal.now(), text))
                if fewest is None or left < fewest:
                    fewest = left
                    waiting.deadline = trio.current_time() + patience
                await trio.sleep(POLL_SECONDS)
        for item in items:
            self._journal.write(item)
        for service, spec in self._specs.items():
            pods = tuple(_reached(self._pods(), spec))
            selects_none = not _among(self._pods(), spec["selector"])
            now = self._journal.now()
            self._journal.write(service._replace(t=now, pods=pods, selects_none=selects_none))

    def _count_left(self, items: Sequence[WorkItem]) -> int:
        """Count the unhandled objects, and the pods that a Service has yet to gain or lose."""
        if (work := self._work_with(items)) is None:
            return 0
        left = len(unhandled_items(work))
        leader = {term.pod for term in work.terms[-1:]}
        for service, spec in self._specs.items():
            left += len(leader ^ set(_reached(self._pods(), spec)))
            if service.by_label:  # a restarted pod that has kept its label may yet become ready
                left += len({pod.key for pod in _among(self._pods(), spec["selector"])} - leader)
        return left

    async def _list_items(self) -> list[WorkItem]:
        """List this run's objects of the kinds that the pods wrote, and of their owners' kinds."""
        work = self._work_with(())
        if work is None or not work.is_busy:
            return []
        objects: dict[str, tuple[str, Obj]] = {}
        served = await self._discover()
        for name, namespace in _places_written(work):
            with contextlib.suppress(UnknownResource):  # a CRD may have been deleted
                objects |= await self._list_new(find_resource(served, name), namespace)
        owners = {
            (owner["apiVersion"], owner["kind"], meta.namespace(obj), owner["uid"])
            for _, obj in objects.values()
            for owner in obj["metadata"].get("ownerReferences") or ()
        }
        for api_version, kind, namespace in sorted({owner[:3] for owner in owners}):
            with contextlib.suppress(UnknownResource):
                objects |= await self._list_new(find_resource(served, kind, api_version), namespace)
        owner_uids = {owner[3] for owner in owners}
        now = self._journal.now()
        return [
            WorkItem(now, self._app, name, _key_of(obj), self._created(obj), uid in owner_uids)
            for uid, (name, obj) in objects.items()
        ]

    def _created(self, obj: Obj) -> float:
        return round(meta.parse_time(obj["metadata"]["creationTimestamp"]) - self._wall_origin, 3)

    async def _list_new(self, resource: Resource, namespace: str) -> dict[str, tuple[str, Obj]]:
        """Return the objects that are newer than the run, by UID and with their resource's name."""
        if "list" not in resource.verbs:
            return {}
        listed = await self._get(resource.path(namespace or None))
        name = ".".join(filter(None, [resource.plural, resource.group]))
        objects = listed.get("items") or ()
        return {meta.uid(obj): (name, obj) for obj in objects if self._created(obj) >= 0}

    async def _discover(self) -> list[Resource]:
        documents = [await self._get(path, DISCOVERY) for path in ("/api", "/apis")]
        return [resource for document in documents for resource in resources_in(document)]

    async def _get(self, path: str, accept: str = JSON) -> dict[str, Any]:
        """Read a document. Raises REQUEST_ERRORS."""
        response = await self._client.raw("GET", path, accept=accept)
        if response.status != 200:
            raise error_of(response)
        return dict(json.loads(response.body))


def _places_written(work: Work) -> list[tuple[str, str]]:
    """Return each resource and namespace to which the application's pods have written."""
    return sorted(
        {
            (write.resource.partition("/")[0], write.name.partition("/")[0])
            for write in work.journal.of(PodWrite)
            if write.pod in work.pods and write.succeeded
            if not NEVER_WORK.fullmatch(write.resource)
        }
    )


def _key_of(obj: Obj) -> str:
    """Name an object as a `PodWrite` does."""
    return f"{meta.namespace(obj)}/{meta.name(obj)}"


def _among(pods: Collection[PodInfo], selector: Obj) -> list[PodInfo]:
    return [pod for pod in pods if pod.is_active and selector.items() <= pod.labels.items()]


def _reached(pods: Collection[PodInfo], spec: Obj) -> list[str]:
    """Return the pods to which a Service with this spec sends requests."""
    return [
        pod.key
        for pod in _among(pods, spec["selector"])
        if spec.get("publishNotReadyAddresses") or meta.condition_is(pod.obj, "Ready")
    ]
