"""The HorizontalPodAutoscaler's loop: reads metrics and writes scales. The decisions are in
`autoscale_plan`.
"""

from __future__ import annotations

from k8slite.api.kinds import HORIZONTAL_POD_AUTOSCALERS, PODS, Kind
from k8slite.api.meta import (
    Obj,
    format_time,
    labels,
    name,
    namespace,
    parse_time,
    set_condition,
    split_key,
)
from k8slite.api.selectors import SelectorError, from_object, parse_labels
from k8slite.api.status import NOT_FOUND, ApiError
from k8slite.api.values import quantity
from k8slite.api.values.duration import parse_duration
from k8slite.client.api import ObjList
from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.informer import Informer
from k8slite.client.selector_index import SelectorIndex
from k8slite.client.workqueue import WorkQueue
from k8slite.controllers.actions import Note, Update
from k8slite.controllers.autoscaling.autoscale_behavior import Memory
from k8slite.controllers.autoscaling.autoscale_plan import Measured, Target, plan, record_failure
from k8slite.controllers.autoscaling.autoscale_replicas import Reading
from k8slite.controllers.autoscaling.autoscale_words import NO_SELECTOR, ambiguous, unreadable
from k8slite.controllers.context import Context, enqueue_to
from k8slite.controllers.custom_kinds import CustomKinds
from k8slite.controllers.execute import carry_out

POD_METRICS = Kind("metrics.k8s.io", "v1beta1", "PodMetrics", "pods")
CUSTOM_VERSIONS = ("v1beta2", "v1beta1")


async def run_autoscale_controller(context: Context) -> None:
    """Reconcile HorizontalPodAutoscalers until cancelled."""
    queue: WorkQueue[str] = WorkQueue(spacing_seconds=context.timings.autoscaler_period)
    recorder = context.recorder("horizontal-pod-autoscaler")
    autoscalers = context.informer(HORIZONTAL_POD_AUTOSCALERS)
    pods = context.informer(PODS)
    kinds = CustomKinds(context)
    memories: dict[str, Memory] = {}
    selectors: SelectorIndex[str] = SelectorIndex()

    async def reconcile(where: str) -> float | None:
        autoscaler = autoscalers.get(where)
        if autoscaler is None:
            memories.pop(where, None)
            selectors.remove(where)
            return None
        now = context.host.now()
        again = context.timings.autoscaler_period
        try:
            kind, scale = await _scale_of(context, kinds, autoscaler)
        except ApiError as error:
            status = dict(autoscaler.get("status") or {})
            status["conditions"] = [*status.get("conditions", ())]
            status.setdefault("desiredReplicas", 0)
            message = f"the HPA controller was unable to get the target's current scale: {error}"
            failed = {"type": "AbleToScale", "status": "False", "reason": "FailedGetScale"}
            set_condition(status, {**failed, "message": message}, format_time(now))
            await carry_out(
                context.api,
                recorder,
                [
                    Note(autoscaler, "Warning", "FailedGetScale", str(error)),
                    *_written(autoscaler, status),
                ],
            )
            return again
        target = _target(scale, pods, where, selectors)
        measured = [
            await _measure(context, kinds, autoscaler, metric, scale, target)
            for metric in autoscaler["spec"].get("metrics") or ()
        ]
        memory = memories.setdefault(where, Memory())
        window = context.timings.autoscaler_downscale_window
        decision = plan(autoscaler, target, measured, memory, now, window)
        if decision.replicas is not None:
            scaled = {**scale, "spec": {**scale["spec"], "replicas": decision.replicas}}
            try:
                await carry_out(context.api, recorder, [Update(kind, scaled, "scale")])
            except ApiError as error:
                record_failure(decision, autoscaler, error, now)
            else:
                memory.note_change(now, decision.replicas - target.spec_replicas)
        notes = [Note(autoscaler, *note) for note in decision.notes]
        await carry_out(context.api, recorder, [*notes, *_written(autoscaler, decision.status)])
        return again

    autoscalers.add_handler(enqueue_to(queue))
    await autoscalers.wait_synced()
    await pods.wait_synced()
    await kinds.definitions.wait_synced()
    await context.run_workers(
        "horizontal-pod-autoscaler", queue, reconcile, object_of=autoscalers.get
    )


def _written(autoscaler: Obj, status: Obj) -> list[Update]:
    if status == autoscaler.get("status"):
        return []
    return [Update(HORIZONTAL_POD_AUTOSCALERS, {**autoscaler, "status": status}, "status")]


async def _scale_of(context: Context, kinds: CustomKinds, autoscaler: Obj) -> tuple[Kind, Obj]:
    """Return the kind and the Scale of the target. Raises ApiError."""
    reference = autoscaler["spec"]["scaleTargetRef"]
    kind = _kind_of(kinds, reference)
    space = namespace(autoscaler)
    return kind, await context.api.get(kind, reference["name"], space, subresource="scale")


def _kind_of(kinds: CustomKinds, reference: Obj) -> Kind:
    """Resolve the kind of an object reference. Raises ApiError if it is unknown."""
    version = reference.get("apiVersion", "v1")
    own = reference["kind"]
    kind = kinds.find(version, own)
    if kind is None:
        group = version.rpartition("/")[0]
        raise ApiError(NOT_FOUND, "NotFound", f'no matches for kind "{own}" in group "{group}"')
    return kind


def _target(scale: Obj, pods: Informer, where: str, selectors: SelectorIndex[str]) -> Target:
    """Find the replica counts and the pods of an autoscaler's scale target.

    Adds its selector to `selectors`, which covers all autoscalers, under the key `where`.

    If several autoscalers select the same pod, none of them may scale.
    """
    status = scale.get("status") or {}
    sizes = scale["spec"].get("replicas", 0), status.get("replicas", 0)
    text = status.get("selector") or ""
    if not text:
        return Target(*sizes, [], NO_SELECTOR)
    try:
        selector = parse_labels(text)
    except SelectorError as error:
        return Target(*sizes, [], unreadable(error))
    space = split_key(where)[0]
    selectors.put(where, space, selector)
    chosen = [*pods.select(space, selector)]
    rivals = sorted({other for pod in chosen for other in selectors.selecting(space, labels(pod))})
    return Target(*sizes, chosen, ambiguous(text, rivals) if len(rivals) > 1 else None)


async def _measure(
    context: Context, kinds: CustomKinds, autoscaler: Obj, metric: Obj, scale: Obj, target: Target
) -> Measured:
    """Read one metric. Errors are part of the result."""
    try:
        return await _read(context, kinds, autoscaler, metric, scale, target)
    except REQUEST_ERRORS as error:
        api = _api_of(metric)
        return Measured(error=f"unable to fetch metrics from {api} metrics API: {error}")


def _api_of(metric: Obj) -> str:
    apis = {"Resource": "resource", "ContainerResource": "resource", "External": "external"}
    return apis.get(metric["type"], "custom")


async def _read(
    context: Context, kinds: CustomKinds, autoscaler: Obj, metric: Obj, scale: Obj, target: Target
) -> Measured:
    space = namespace(autoscaler)
    selector = (scale.get("status") or {}).get("selector") or ""
    nothing = Measured(error=f"no metrics returned from {_api_of(metric)} metrics API")
    match metric["type"]:
        case "Resource" | "ContainerResource":
            source = metric.get("resource") or metric["containerResource"]
            listed = await context.api.list(POD_METRICS, space, labels=selector)
            if not listed.items:
                return nothing
            container = source.get("container", "")
            return Measured(pods=pod_readings(listed.items, source["name"], container))
        case "Pods":
            source = metric["pods"]["metric"]
            listed = await _custom(context, "pods", "*", source, space, selector)
            if not listed.items:
                return nothing
            return Measured(pods=custom_readings(listed.items))
        case "Object":
            source, about = metric["object"]["metric"], metric["object"]["describedObject"]
            kind = _kind_of(kinds, about)
            listed = await _custom(context, kind.resource, about["name"], source, space)
            if not listed.items:
                return nothing
            return Measured(milli=quantity.milli_value(str(listed.items[0]["value"])))
    source = metric["external"]["metric"]
    kind = Kind("external.metrics.k8s.io", "v1beta1", "ExternalMetricValue", source["name"])
    wanted = str(from_object(source["selector"])) if source.get("selector") else ""
    listed = await context.api.list(kind, space, labels=wanted)
    if not listed.items:
        return nothing
    return Measured(milli=sum(quantity.milli_value(str(i["value"])) for i in listed.items))


async def _custom(
    context: Context, resource: str, own: str, metric: Obj, space: str, labels: str = ""
) -> ObjList:
    """Read a custom metric in the newest version served. `metric.selector` selects its series.
    Raises REQUEST_ERRORS.
    """
    wanted = str(from_object(metric["selector"])) if metric.get("selector") else ""
    path = f"{resource}/{own}/{metric['name']}"
    for version in CUSTOM_VERSIONS:
        kind = Kind("custom.metrics.k8s.io", version, "MetricValue", path)
        try:
            return await context.api.list(
                kind, space, labels=labels, query={"metricLabelSelector": wanted}
            )
        except ApiError as error:
            if error.code != NOT_FOUND or version == CUSTOM_VERSIONS[-1]:
                raise
    raise AssertionError("the last version returns or raises")


def pod_readings(items: list[Obj], resource: str, container: str) -> dict[str, Reading]:
    """Return the values by pod from PodMetrics (pure).

    Pods with an unknown container are omitted.
    """
    readings = {}
    for item in items:
        parts = [c for c in item.get("containers") or () if container in ("", c["name"])]
        if not parts or any(resource not in (c.get("usage") or {}) for c in parts):
            continue
        total = sum(quantity.milli_value(str(c["usage"][resource])) for c in parts)
        time = parse_time(item["timestamp"]) if item.get("timestamp") else 0.0
        readings[name(item)] = Reading(total, time, parse_duration(item.get("window", "60s")))
    return readings


def custom_readings(items: list[Obj]) -> dict[str, Reading]:
    """Return the values by pod from MetricValues (pure)."""
    return {
        item["describedObject"]["name"]: Reading(quantity.milli_value(str(item["value"])))
        for item in items
    }
