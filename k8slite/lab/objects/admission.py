"""Asks a cluster whether an object's kind is served, and whether its webhooks answer."""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from typing import Final

import attrs
import trio

from k8slite.api import meta
from k8slite.api.kinds import KIND, Kind, by_gvk
from k8slite.api.meta import Obj
from k8slite.api.selectors import from_map
from k8slite.api.status import NOT_FOUND, ignoring
from k8slite.client.client import Client
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.lab.objects import webhooks
from k8slite.lab.objects.client import ATTEMPT_SECONDS, kind_named
from k8slite.lab.objects.requests import label_of
from k8slite.lab.objects.startup import RBAC, WORKLOADS, list_all
from k8slite.lab.objects.states import why_not_ready
from k8slite.lab.objects.templates import Template, creators_of
from k8slite.lab.objects.webhooks import Webhook

SERVICES: Final = KIND["services"]
REGISTER_SECONDS: Final = 5.0
"""An operator without a readiness probe is ready before it has registered its webhooks."""
UNREACHED: Final = (500, 502, 503, 504)
"""The statuses with which the API server reports that it could not reach a Service."""


@attrs.define
class Admission:
    """Its answers are hints, so it reports no obstacle while the API does not answer."""

    _client: Client
    _webhooks: list[Webhook] | None = None
    _workloads: list[Obj] | None = None
    """The workloads, with the roles and bindings that say what they may create."""
    _answering: set[tuple[str, str, int]] = attrs.Factory(set)
    _unready_at: dict[str, float] = attrs.Factory(dict)

    def refresh(self) -> None:
        """Read the webhook configurations and the workloads again at the next question."""
        self._webhooks = self._workloads = None

    async def is_served(self, obj: Obj) -> bool:
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(ATTEMPT_SECONDS):
            return await self._kind_of(obj) is not None
        return True

    async def may_get_definitions(self) -> bool:
        """Whether a workload may create CRDs."""
        return bool(await self._creators_of(["customresourcedefinitions"]))

    async def starting_registrar(self) -> str:
        """Name a workload that may create webhook configurations and is starting, or return ""."""
        now = trio.current_time()
        for pod in await self._creators_of(webhooks.RESOURCES):
            if pod.owner["apiVersion"] == "apps/v1" and why_not_ready(pod.owner):
                self._unready_at[label_of(pod.owner)] = now
        recent = (name for name, t in self._unready_at.items() if now < t + REGISTER_SECONDS)
        return next(recent, "")

    async def _creators_of(self, resources: Collection[str]) -> list[Template]:
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(ATTEMPT_SECONDS):
            if self._workloads is None:
                self._workloads = await list_all(self._client, (*WORKLOADS, *RBAC))
        return creators_of(resources, self._workloads or ())

    async def silent_webhook(self, obj: Obj) -> Webhook | None:
        """Find a webhook that must see an object, and does not answer yet."""
        with contextlib.suppress(*REQUEST_ERRORS), trio.move_on_after(ATTEMPT_SECONDS):
            if self._webhooks is None:
                names = (f"{name}.admissionregistration.k8s.io" for name in webhooks.RESOURCES)
                self._webhooks = list(webhooks.webhooks_in(await list_all(self._client, names)))
            unproven = [hook for hook in self._webhooks if hook.service not in self._answering]
            if not (unproven and (kind := await self._kind_of(obj))):
                return None
            namespace = meta.namespace(obj) or "default"
            labels = meta.labels(await self._client.get(KIND["namespaces"], namespace))
            for hook in unproven:
                if hook.admits(obj, kind, labels) and await self._holds_up(hook, obj):
                    return hook
        return None

    async def _kind_of(self, obj: Obj) -> Kind | None:
        group = obj["apiVersion"].partition("/")[0]
        built_in = by_gvk(obj["apiVersion"], obj["kind"])
        return built_in or await kind_named(self._client, f"{obj['kind']}.{group}")

    async def _holds_up(self, hook: Webhook, obj: Obj) -> bool:
        """Whether a webhook does not answer, unless the object is the workload that serves it."""
        namespace, name, port = hook.service
        with ignoring(NOT_FOUND):
            service = await self._client.get(SERVICES, name, namespace)
            labels = webhooks.pod_labels(obj)
            selector = service["spec"].get("selector")
            is_near = (meta.namespace(obj) or "default") == namespace
            if is_near and selector and labels and from_map(selector).matches(labels):
                return False
            # A ready pod may not listen yet, and with `failurePolicy: Ignore` nobody would notice.
            path = SERVICES.path(namespace, name, "proxy")
            path = path.replace(f"/{name}/proxy", f"/https:{name}:{port}/proxy/")
            if (await self._client.raw("OPTIONS", path)).status not in UNREACHED:
                self._answering.add(hook.service)
                return False
        return True
