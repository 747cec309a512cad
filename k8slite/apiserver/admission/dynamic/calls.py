"""Calls one webhook: sends the review, reads the response, applies the failure policy."""

from __future__ import annotations

import base64
import logging
from typing import Any, NamedTuple

import orjson
import trio

from k8slite.api.cel import CompileError, EvaluationError
from k8slite.api.encoding.normalise import json_type
from k8slite.api.kinds import Kind
from k8slite.api.meta import Obj
from k8slite.api.status import ApiError, bad_request, forbidden, internal, quote
from k8slite.api.validation.admission import CONDITION_VARIABLES
from k8slite.apiserver.admission.dynamic.attributes import Attributes
from k8slite.apiserver.admission.dynamic.expressions import Bindings, conditions_hold
from k8slite.apiserver.admission.dynamic.matching import matching_kind
from k8slite.apiserver.identity import new_uid
from k8slite.apiserver.outbound.backends import BackendError
from k8slite.apiserver.request.webhook_reviews import ask_for_review

log = logging.getLogger(__name__)

TIMEOUT_SECONDS = 10
_VERSIONS = ("v1", "v1beta1")
_FIELDS = {
    "uid": (str, "types.UID"),
    "allowed": (bool, "bool"),
    "status": (dict, "v1.Status"),
    "patch": (str, "[]uint8"),
    "patchType": (str, "v1.PatchType"),
    "auditAnnotations": (dict, "map[string]string"),
    "warnings": (list, "[]string"),
}
"""The fields of a response, with their types in Python and in Go."""


class Verdict(NamedTuple):
    """A response that allows the request, and its patch if there is one."""

    patch: list[Any] | None = None
    failed_open: bool = False


class _CallFailed(Exception):
    """Raised when the webhook gave no valid response."""


async def kind_for_webhook(attributes: Attributes, hook: Obj) -> Kind | None:
    """Return the version to send to a webhook, or None if it does not match.

    Raises ApiError 403.
    """
    kind = matching_kind(attributes, hook, hook.get("rules") or ())
    if kind is None:
        return None
    conditions = hook.get("matchConditions") or []
    if conditions:
        try:
            bindings = await Bindings.make(attributes, kind)
            if not await conditions_hold(conditions, bindings, CONDITION_VARIABLES):
                return None
        except (CompileError, EvaluationError) as error:
            if hook.get("failurePolicy") == "Ignore":
                log.info("webhook=%s skipped, a match condition failed: %s", hook["name"], error)
                return None
            raise forbidden(attributes.kind, attributes.name, str(error)) from None
    return kind


async def ask(attributes: Attributes, hook: Obj, kind: Kind, *, mutating: bool) -> Verdict:
    """Call an admission webhook.

    Raises ApiError if it denies the request, or with code 500 if the call fails.
    """
    name = hook["name"]
    request = attributes.request(kind, new_uid(attributes.call.context.host.rng))
    if request["dryRun"] and hook.get("sideEffects") not in ("None", "NoneOnDryRun"):
        raise bad_request(f'admission webhook "{name}" does not support dry run')
    request["object"] = await attributes.shown_as(kind, attributes.new)
    request["oldObject"] = await attributes.shown_as(kind, attributes.old)
    metrics, type_ = attributes.call.context.metrics, "admit" if mutating else "validating"
    labels = (name, attributes.operation, type_)
    begun = trio.current_time()
    try:
        response = await _exchange(attributes, hook, request, mutating)
    except _CallFailed as error:
        ignored = hook.get("failurePolicy") == "Ignore"
        code = 200 if ignored else 500
        metrics.observe_webhook(labels, trio.current_time() - begun, code, failed=True)
        if not ignored:
            raise internal(f'failed calling webhook "{name}": {error}') from None
        log.warning("webhook=%s failed open: %s", name, error)
        metrics.webhooks_failed_open.add(name, type_)
        return Verdict(failed_open=True)
    denial = None if response.get("allowed") else _denial(name, response.get("status") or {})
    code = 200 if denial is None else denial.code
    metrics.observe_webhook(labels, trio.current_time() - begun, code, failed=False)
    for warning in response.get("warnings") or ():
        if isinstance(warning, str):
            attributes.call.warn(warning)
    for key, value in (response.get("auditAnnotations") or {}).items():
        attributes.call.annotate(f"{name}/{key}", str(value))
    if denial is not None:
        raise denial
    return Verdict(response.get("patch"))


def _denial(name: str, status: Obj) -> ApiError:
    """Return the webhook's status as an ApiError."""
    message = f'admission webhook "{name}" denied the request'
    if status.get("message"):
        message += f": {status['message']}"
    elif status.get("reason"):
        message += f": {status['reason']}"
    else:
        message += " without explanation"
    code = status.get("code")
    if not isinstance(code, int) or not 400 <= code <= 599:
        code = 400
    reason = status.get("reason")
    return ApiError(code, reason if isinstance(reason, str) else "", message, status.get("details"))


async def _exchange(attributes: Attributes, hook: Obj, request: Obj, mutating: bool) -> Obj:
    """Send the AdmissionReview and return its response. Raises _CallFailed."""
    seconds = hook.get("timeoutSeconds") or TIMEOUT_SECONDS
    accepted = hook.get("admissionReviewVersions") or ["v1"]
    version = next((v for v in accepted if v in _VERSIONS), "v1")
    frame = {"kind": "AdmissionReview", "apiVersion": f"admission.k8s.io/{version}"}
    review = {**frame, "request": request}
    config = hook.get("clientConfig") or {}
    try:
        answer = await ask_for_review(attributes.call.context, config, review, seconds)
    except BackendError as error:
        raise _CallFailed(f"failed to call webhook: {error}") from None
    response = answer.get("response")
    if not isinstance(response, dict):
        raise _CallFailed("received invalid webhook response: webhook response was absent")
    _check_types(response)
    if version == "v1" and (flaw := _flaw(answer, frame, request["uid"], mutating)):
        raise _CallFailed(f"received invalid webhook response: {flaw}")
    return {**response, "patch": _patch(response) if response.get("allowed") else None}


def _check_types(response: Obj) -> None:
    for name, (type_, go_type) in _FIELDS.items():
        if response.get(name) is not None and not isinstance(response[name], type_):
            raise _CallFailed(
                f"failed to call webhook: json: cannot unmarshal {json_type(response[name])} into "
                f"Go struct field AdmissionResponse.response.{name} of type {go_type}"
            )


def _flaw(answer: Obj, frame: Obj, uid: str, mutating: bool) -> str:
    """Return how a response violates the extra requirements of v1, or "" if it does not."""
    response = answer["response"]
    if response.get("uid") != uid:
        return f"expected response.uid={quote(uid)}, got {quote(response.get('uid') or '')}"
    if any(answer.get(key) != wanted for key, wanted in frame.items()):
        return (
            f"expected webhook response of {frame['apiVersion']}, Kind={frame['kind']}, "
            f"got {answer.get('apiVersion', '/')}, Kind={answer.get('kind', '')}"
        )
    for field, other in (("patch", "patchType"), ("patchType", "patch")):
        if response.get(field) and not mutating:
            return f"validating webhook may not return response.{field}"
        if response.get(field) and not response.get(other):
            return f"webhook returned response.{field} but not response.{other}"
    return ""


def _patch(response: Obj) -> list[Any] | None:
    """Decode the JSON patch in a webhook response, if any. Raises _CallFailed."""
    if not response.get("patch"):
        return None
    undecodable = "received undecodable patch in webhook response"
    try:
        patch = orjson.loads(base64.b64decode(response["patch"], validate=True))
    except ValueError as error:
        raise _CallFailed(f"{undecodable}: {error}") from None
    if not isinstance(patch, list | None):  # Go encodes a patch without operations as null
        why = f"json: cannot unmarshal {json_type(patch)} into Go value of type jsonpatch.Patch"
        raise _CallFailed(f"{undecodable}: {why}")
    if patch and response.get("patchType") not in (None, "JSONPatch"):
        raise _CallFailed(f"unsupported patch type {quote(response['patchType'])}")
    return patch
