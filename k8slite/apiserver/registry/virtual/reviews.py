"""Reviews of authentication and authorization. They are answered and not stored."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from k8slite.api.encoding.codec import Expected
from k8slite.api.meta import Obj, format_time
from k8slite.api.selectors import (
    ALL_FIELDS,
    EVERYTHING,
    FieldSelector,
    FieldTerm,
    LabelSelector,
    SelectorError,
    from_object,
    parse_fields,
    parse_labels,
)
from k8slite.api.status import FieldError, bad_request, invalid_kind
from k8slite.api.validation.reviews import validate_access_review
from k8slite.apiserver.admission.chain import admit_part
from k8slite.apiserver.auth.rbac import Attributes, Rule
from k8slite.apiserver.http.message import Response, json_response
from k8slite.apiserver.registry.verbs.managed_fields import track_answer
from k8slite.apiserver.registry.verbs.writes import read_as
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.negotiation import negotiate
from k8slite.apiserver.user import User


async def _read(call: Call) -> Obj:
    """Decode and admit the review. Raises ApiError."""
    negotiate(call)
    obj = read_as(call, call.kind)
    if obj["metadata"].get("creationTimestamp") is None:
        obj["metadata"].pop("creationTimestamp", None)
    track_answer(call, obj)
    await admit_part(call, Expected(call.kind.group, call.kind.version, call.kind.kind), obj)
    return obj


def _user_info(user: User) -> Obj:
    info: Obj = {"username": user.name}
    if user.uid:
        info["uid"] = user.uid
    if user.groups:
        info["groups"] = list(user.groups)
    if user.extra:
        info["extra"] = {key: list(values) for key, values in user.extra.items()}
    return info


async def who_am_i(call: Call) -> Response:
    """Answer a SelfSubjectReview with the requesting user's identity."""
    review = await _read(call)
    review["metadata"] = {"creationTimestamp": format_time(call.context.now())}
    review["status"] = {"userInfo": _user_info(call.user)}
    return json_response(201, review)


async def token_review(call: Call) -> Response:
    """Answer a TokenReview by authenticating its token."""
    review = await _read(call)
    spec = review.get("spec") or {}
    token = spec.get("token", "")
    audiences = tuple(spec.get("audiences") or ())
    if not token:
        raise bad_request("token is required for TokenReview in authentication")
    user_for = partial(call.context.authenticator.of_token, token, call.context.now())
    user = await user_for(audiences)
    if user is not None and len(audiences) > 1:  # the answer names only those that the token has
        audiences = tuple([each for each in audiences if await user_for((each,))])
    if user is None:
        review["status"] = {"user": {}, "error": "invalid bearer token"}
    else:
        review["status"] = {
            "authenticated": True,
            "user": _user_info(user),
            "audiences": list(audiences) or [call.context.config.service_account_issuer],
        }
    return json_response(201, review)


def _asked(spec: Obj) -> Attributes:
    path = spec.get("nonResourceAttributes")
    if path:
        return Attributes(path.get("verb", ""), path=path.get("path", ""))
    resource = spec.get("resourceAttributes") or {}
    return Attributes(
        resource.get("verb", ""),
        resource.get("group", ""),
        resource.get("resource", ""),
        resource.get("subresource", ""),
        resource.get("namespace", ""),
        resource.get("name", ""),
        fields=_fields(resource.get("fieldSelector") or {}),
        version=resource.get("version") or "*",
        labels=_labels(resource.get("labelSelector") or {}),
    )


def _fields(selector: Obj) -> FieldSelector:
    if selector.get("rawSelector"):
        try:
            return parse_fields(selector["rawSelector"])
        except SelectorError:
            return ALL_FIELDS
    return FieldSelector(
        tuple(
            FieldTerm(each["key"], each["values"][0], each["operator"] == "In")
            for each in selector.get("requirements") or ()
            if each.get("operator") in ("In", "NotIn") and len(each.get("values") or ()) == 1
        )
    )


def _labels(selector: Obj) -> LabelSelector:
    try:
        if selector.get("rawSelector"):
            return parse_labels(selector["rawSelector"])
        return from_object({"matchExpressions": selector.get("requirements") or []})
    except SelectorError:
        return EVERYTHING


async def _decide(call: Call, user: User, review: Obj, problems: list[FieldError]) -> Response:
    """Answer an access review. Raises ApiError 422 if there are validation `problems`."""
    if problems:  # kube-apiserver omits the kind here, too
        raise invalid_kind("", call.kind.group, "", problems)
    decision = await call.context.authorizer.decide(user, _asked(review["spec"]))
    status: Obj = {"allowed": decision.allowed}
    if decision.denied:
        status["denied"] = True
    if decision.reason:
        status["reason"] = decision.reason
    review["status"] = status
    return json_response(201, review)


async def self_access(call: Call) -> Response:
    """Answer a SelfSubjectAccessReview for the requesting user."""
    await call.context.watch_cache.wait_fresh()
    review = await _read(call)
    problems = validate_access_review(review, about_others=False)
    return await _decide(call, call.user, review, problems)


async def access(call: Call) -> Response:
    """Answer a SubjectAccessReview or LocalSubjectAccessReview."""
    await call.context.watch_cache.wait_fresh()
    review = await _read(call)
    spec = review.get("spec") or {}
    extra = {key: tuple(values) for key, values in (spec.get("extra") or {}).items()}
    user = User(spec.get("user", ""), spec.get("uid", ""), tuple(spec.get("groups") or ()), extra)
    problems = validate_access_review(review, about_others=True, namespace=call.namespace)
    return await _decide(call, user, review, problems)


async def self_rules(call: Call) -> Response:
    """Answer a SelfSubjectRulesReview with the requesting user's rules."""
    await call.context.watch_cache.wait_fresh()
    review = await _read(call)
    namespace = (review.get("spec") or {}).get("namespace", "")
    if not namespace:
        raise bad_request("no namespace on request")
    rules = call.context.authorizer.rbac.rules(call.user, namespace)
    if "system:masters" in call.user.groups:
        rules = [
            Rule({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}),
            Rule({"verbs": ["*"], "nonResourceURLs": ["*"]}),
            *rules,
        ]
    review["status"] = {
        "resourceRules": [_resource_rule(r.raw) for r in rules if r.resources],
        "nonResourceRules": [
            {"verbs": r.raw.get("verbs") or [], "nonResourceURLs": list(r.urls)}
            for r in rules
            if r.urls
        ],
        "incomplete": False,
    }
    return json_response(201, review)


def _resource_rule(raw: Obj) -> Obj:
    keys = ("verbs", "apiGroups", "resources", "resourceNames")
    return {key: raw[key] for key in keys if raw.get(key) is not None}


REVIEWS: dict[str, Callable[[Call], Awaitable[Response]]] = {
    "selfsubjectreviews.authentication.k8s.io": who_am_i,
    "tokenreviews.authentication.k8s.io": token_review,
    "selfsubjectaccessreviews.authorization.k8s.io": self_access,
    "subjectaccessreviews.authorization.k8s.io": access,
    "localsubjectaccessreviews.authorization.k8s.io": access,
    "selfsubjectrulesreviews.authorization.k8s.io": self_rules,
}
