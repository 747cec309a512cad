"""Subresources of pods: binding, ephemeral containers, resize."""

from __future__ import annotations

from functools import partial

from k8slite.api.defaults import apply_defaults
from k8slite.api.encoding.codec import BINDING
from k8slite.api.kinds import PODS
from k8slite.api.meta import Obj, copy, format_time, set_condition
from k8slite.api.status import (
    bad_request,
    conflict,
    not_supported,
    plain_internal,
    required,
)
from k8slite.api.validation.pods.subresources import keep_but_resources
from k8slite.apiserver.admission.chain import admit_part
from k8slite.apiserver.admission.pods import topology_of
from k8slite.apiserver.http.message import Response, json_response
from k8slite.apiserver.registry.verbs import writes
from k8slite.apiserver.registry.verbs.managed_fields import (
    Configuration,
    check_apply_options,
    is_apply,
)
from k8slite.apiserver.registry.verbs.modify import Transform, modify
from k8slite.apiserver.request.call import Call

EPHEMERAL, RESIZE = "ephemeralcontainers", "resize"
RESIZED = ("containers", "initContainers", "resources")
_CREATED = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201}


async def bind(call: Call) -> Response:
    """Handle POST pods/NAME/binding or bindings: the scheduler's decision."""
    binding = writes.read_as(call, BINDING)
    target = binding.get("target") or {}
    name = binding["metadata"].get("name") or ""
    if call.info.subresource and name != call.info.name:
        raise bad_request("name in URL does not match name in Binding object")
    problems = []
    if target.get("kind") not in (None, "", "Node"):
        problems.append(not_supported("target.kind", target["kind"], ("Node", "<empty>")))
    if not target.get("name"):
        problems.append(required("target.name"))
    if problems:
        texts = [problem.message() for problem in problems]
        raise plain_internal(texts[0] if len(texts) == 1 else f"[{', '.join(texts)}]")
    if target.get("kind") == "Node" and "PodTopologyLabels" in call.context.plugins.names:
        labels = binding["metadata"].get("labels") or {}
        binding["metadata"]["labels"] = {**topology_of(call, target["name"]), **labels}
    await admit_part(call, BINDING, binding)
    call.kind, call.info.name = PODS, name
    target = binding.get("target") or {}
    uid = binding["metadata"].get("uid")
    now = format_time(call.context.now())

    def transform(old: Obj) -> Obj:
        metadata, spec = old["metadata"], old["spec"]
        if uid and uid != metadata["uid"]:
            raise conflict(
                call.kind,
                name,
                f"Precondition failed: UID in precondition: {uid}, "
                f"UID in object meta: {metadata['uid']}",
                subresource="binding",
            )
        if metadata.get("deletionTimestamp"):
            message = f"pod {name} is being deleted, cannot be assigned to a host"
            raise conflict(call.kind, name, message, subresource="binding")
        if spec.get("nodeName"):
            message = f'pod {name} is already assigned to node "{spec["nodeName"]}"'
            raise conflict(call.kind, name, message, subresource="binding")
        if spec.get("schedulingGates"):
            message = f"pod {name} has non-empty .spec.schedulingGates"
            raise conflict(call.kind, name, message, subresource="binding")
        metadata["resourceVersion"] = binding["metadata"].get("resourceVersion")  # a precondition
        spec["nodeName"] = target["name"]
        for key in ("annotations", "labels"):
            given = binding["metadata"].get(key)
            if given:
                metadata[key] = {**(metadata.get(key) or {}), **given}
        condition = {"type": "PodScheduled", "status": "True", "lastProbeTime": None}
        set_condition(old.setdefault("status", {}), condition, now)
        old["status"].pop("nominatedNodeName", None)  # no longer needed
        return old

    await modify(call, transform, part="raw")
    return json_response(201, _CREATED)


async def ephemeral_containers(call: Call) -> Response:
    """Handle PUT pods/NAME/ephemeralcontainers: containers can be added, but not changed."""
    given = writes.read_named(call)
    return await _only(call, lambda old: given, EPHEMERAL, ("ephemeralContainers",))


async def patch_ephemeral(call: Call) -> Response:
    """Handle PATCH pods/NAME/ephemeralcontainers."""
    return await _only(call, _patch(call, EPHEMERAL), EPHEMERAL, ("ephemeralContainers",))


async def resize(call: Call) -> Response:
    """Handle PUT pods/NAME/resize: changes resources of containers and of the pod as a whole."""
    given = writes.read_named(call)
    return await _only(call, lambda old: given, RESIZE, RESIZED)


async def patch_resize(call: Call) -> Response:
    """Handle PATCH pods/NAME/resize."""
    return await _only(call, _patch(call, RESIZE), RESIZE, RESIZED)


def _patch(call: Call, part: str) -> Transform:
    check_apply_options(call)
    if is_apply(call):
        return partial(
            Configuration(call, writes.validation_level(call)).apply_to, subresource=part
        )
    return writes.patch_transform(call, call.kind)


async def _only(call: Call, transform: Transform, part: str, fields: tuple[str, ...]) -> Response:
    """Apply a change, but only to these fields of the spec."""

    async def limited(old: Obj) -> Obj:
        made = transform(copy(old))
        new = copy(made if isinstance(made, dict) else await made)
        apply_defaults(call.kind, new)
        result = copy(old)
        if part == RESIZE:
            keep_but_resources(new, old)
        for field in fields:
            if field in (new.get("spec") or {}):
                result["spec"][field] = new["spec"][field]
            else:
                result["spec"].pop(field, None)
        for field in new["metadata"].keys() & {"resourceVersion", "uid", "managedFields"}:
            result["metadata"][field] = new["metadata"][field]
        return result

    change = await modify(call, limited, part=part, applied=is_apply(call))
    return writes.answer(call, 200, change.obj)
