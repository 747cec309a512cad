"""serviceaccounts/token: issues signed tokens."""

from __future__ import annotations

from k8slite.api.encoding.codec import TOKEN_REQUEST
from k8slite.api.kinds import NODES, PODS, SECRETS
from k8slite.api.meta import Obj, format_time
from k8slite.api.status import (
    ApiError,
    FieldError,
    bad_request,
    conflict_kind,
    invalid_kind,
    invalid_value,
    not_found,
)
from k8slite.apiserver.admission.chain import admit_part
from k8slite.apiserver.http.message import Response, json_response
from k8slite.apiserver.identity import new_uid
from k8slite.apiserver.registry.verbs.managed_fields import track_answer
from k8slite.apiserver.registry.verbs.reads import find
from k8slite.apiserver.registry.verbs.writes import read_as
from k8slite.apiserver.request.call import Call

DEFAULT_SECONDS = 3600
SECONDS_MIN = 600
SECONDS_MAX = 1 << 32
WARN_AFTER_SECONDS = 3607
EXTENDED_SECONDS = 365 * 24 * 3600
_GROUP = "authentication.k8s.io"
_BINDABLE = {"Pod": PODS, "Secret": SECRETS, "Node": NODES}


async def create_token(call: Call) -> Response:
    """Handle POST serviceaccounts/NAME/token."""
    context = call.context
    entry = await find(call)
    if context.signer is None:
        raise ApiError(404, "NotFound", "the server could not find the requested resource", {})
    request = read_as(call, TOKEN_REQUEST)
    call.check_namespace(request["metadata"])
    _check_account(call, request["metadata"], entry.parsed()["metadata"])
    if request.setdefault("spec", {}).get("expirationSeconds") is None:
        request["spec"]["expirationSeconds"] = DEFAULT_SECONDS
    track_answer(call, request)
    await admit_part(call, TOKEN_REQUEST, request, validate=_validate)
    spec = request.get("spec") or {}
    seconds = spec.get("expirationSeconds", DEFAULT_SECONDS)
    audiences = list(spec.get("audiences") or [context.config.service_account_issuer])
    account = entry.parsed()["metadata"]
    now = int(context.now())
    private: Obj = {
        "namespace": call.namespace,
        "serviceaccount": {"name": account["name"], "uid": account["uid"]},
    }
    reference = spec.get("boundObjectRef")
    if reference:
        await _bind(call, reference, private)
    claims: Obj = {
        "aud": audiences,
        "exp": now + seconds,
        "iat": now,
        "iss": context.config.service_account_issuer,
        "jti": new_uid(context.host.rng),
        "kubernetes.io": private,
        "nbf": now,
        "sub": f"system:serviceaccount:{call.namespace}:{account['name']}",
    }
    if (
        seconds == WARN_AFTER_SECONDS
        and "pod" in private
        and audiences == [context.config.service_account_issuer]
    ):
        private["warnafter"] = claims["exp"]
        claims["exp"] = now + EXTENDED_SECONDS
    call.annotate("authentication.kubernetes.io/issued-credential-id", f"JTI={claims['jti']}")
    answer: Obj = {
        "kind": "TokenRequest",
        "apiVersion": "authentication.k8s.io/v1",
        "metadata": {
            "name": account["name"],
            "namespace": call.namespace,
            "uid": account["uid"],
            "creationTimestamp": format_time(now),
        },
        "spec": {
            "audiences": audiences,
            "expirationSeconds": seconds,
            "boundObjectRef": reference or None,
        },
        "status": {
            "token": context.signer.sign(claims),
            "expirationTimestamp": format_time(now + seconds),
        },
    }
    if owners := request["metadata"].get("managedFields"):
        answer["metadata"]["managedFields"] = owners
    return json_response(201, answer)


def _validate(request: Obj) -> None:
    seconds = (request.get("spec") or {}).get("expirationSeconds", DEFAULT_SECONDS)
    problems: list[FieldError] = []
    if seconds < SECONDS_MIN:
        detail = "may not specify a duration less than 10 minutes"
        problems.append(invalid_value("spec.expirationSeconds", seconds, detail))
    if seconds > SECONDS_MAX:
        detail = "may not specify a duration larger than 2^32 seconds"
        problems.append(invalid_value("spec.expirationSeconds", seconds, detail))
    if problems:
        raise invalid_kind("TokenRequest", _GROUP, "", problems)


def _check_account(call: Call, given: Obj, account: Obj) -> None:
    """Check name and uid in a TokenRequest against the service account. Raises ApiError."""
    name = given.get("name")
    if name and name != account["name"]:
        detail = "must match the service account name if specified"
        problem = invalid_value("metadata.name", name, detail)
        raise invalid_kind("TokenRequest", _GROUP, account["name"], [problem])
    uid = given.get("uid")
    if uid and uid != account["uid"]:
        message = (
            f"the UID in the token request ({uid}) does not match the UID of the service account "
            f"({account['uid']})"
        )
        raise conflict_kind("TokenRequest", _GROUP, account["name"], message)


async def _bind(call: Call, reference: Obj, private: Obj) -> None:
    """Bind the token to the lifetime of a pod, Secret or node. Raises ApiError."""
    version = reference.get("apiVersion", "")
    bound_kind = reference.get("kind", "")
    kind = None if "/" in version else _BINDABLE.get(bound_kind)
    if kind is None:
        shown = version if "/" in version else f"/{version}"
        raise bad_request(f"cannot bind token to object of type {shown}, Kind={bound_kind}")
    name = reference.get("name", "")
    cache = call.context.watch_cache.cache(kind)
    namespace = call.namespace if kind.namespaced else ""
    entry = cache.get(namespace, name)
    if entry is None:
        await call.context.watch_cache.wait_fresh()
        entry = cache.get(namespace, name)
    if entry is None:
        raise not_found(kind, name)
    bound = entry.parsed()
    uid = bound["metadata"]["uid"]
    spec = bound.get("spec") or {}
    if kind is PODS and (spec.get("serviceAccountName") or "default") != call.info.name:
        raise bad_request(
            f'cannot bind token for serviceaccount "{call.info.name}" to pod running with '
            "different serviceaccount name."
        )
    if reference.get("uid") and reference["uid"] != uid:
        message = (
            f"the UID in the bound object reference ({reference['uid']}) does not match the UID in "
            "record. The object might have been deleted and then recreated"
        )
        raise conflict_kind(bound_kind, "", name, message)
    private[bound_kind.lower()] = {"name": name, "uid": uid}
    if kind is PODS and spec.get("nodeName"):
        node = call.context.watch_cache.cache(NODES).get("", spec["nodeName"])
        private["node"] = {"name": spec["nodeName"]}
        if node is not None:
            private["node"]["uid"] = node.parsed()["metadata"]["uid"]
