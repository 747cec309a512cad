"""The audit events of one request (`audit.k8s.io/v1` Event), one for each stage.

Bodies are logged as JSON, whatever their encoding. Unreadable bodies are omitted.
"""

from __future__ import annotations

from typing import Any

import orjson

from k8slite.api.encoding import yaml_codec
from k8slite.api.encoding.protobuf_reader import MAGIC, read_envelope, read_object
from k8slite.api.meta import Obj, format_micro_time
from k8slite.api.schema import type_of_gvk
from k8slite.apiserver.auth.authorize import attributes_of
from k8slite.apiserver.http.audit_decision import Decision
from k8slite.apiserver.http.message import Request, Response, StreamResponse, UpgradeResponse
from k8slite.apiserver.http.request_info import RequestInfo
from k8slite.apiserver.user import User
from raftkv.base.varint import ProtobufError

Answer = Response | StreamResponse | UpgradeResponse
_TEXT_MAX = 1024


class Record:
    """Collects what is known about a request, and makes the event of each stage from it."""

    def __init__(self, request: Request, info: RequestInfo, decision: Decision, ident: str) -> None:
        self.ident = ident
        self.decision = decision
        self._request = request
        self._info = info
        self._object: Any = None
        uri = request.path + (f"?{request.query_string}" if request.query_string else "")
        self._event: Obj = {
            "kind": "Event",
            "apiVersion": "audit.k8s.io/v1",
            "level": decision.level,
            "auditID": ident,
            "stage": "",
            "requestURI": uri,
            "verb": info.verb,
            "user": {},
            "sourceIPs": _sources(request),
            "userAgent": request.header(b"user-agent")[:_TEXT_MAX],
        }
        if info.is_resource:
            self._event["objectRef"] = _reference(info)
        self._event["requestReceivedTimestamp"] = format_micro_time(request.received_at)

    def of_user(self, user: User) -> None:
        self._event["user"] = _shown(user)

    def as_user(self, user: User, constraint: str) -> None:
        """Set the impersonated user, and the constrained verb that allowed it, if any."""
        self._event["impersonatedUser"] = _shown(user)
        if constraint:
            self._event["authenticationMetadata"] = {"impersonationConstraint": constraint}

    def name_object(self, name: str) -> None:
        """Record the object's name for a create request, whose path does not contain it."""
        self._event["objectRef"]["name"] = name

    def decoded(self, obj: Obj) -> None:
        """Log this object, which must not change any more, instead of the request's body."""
        self._object = self._trimmed(obj)

    def annotate(self, key: str, value: str) -> None:
        self._event.setdefault("annotations", {})[key] = value

    def event(self, stage: str, now: float, answer: Answer | None = None) -> bytes | None:
        """Return the log line of a stage, or None if the policy omits it."""
        decision = self.decision
        if stage in decision.omit_stages:
            return None
        event = {**self._event, "stage": stage, "stageTimestamp": format_micro_time(now)}
        if answer is not None:
            told = None
            if isinstance(answer, Response) and (decision.logs_response or answer.status >= 400):
                told = readable(answer.body, answer.content_type.decode("latin-1"))
            event["responseStatus"] = _status(answer, told)
            if decision.logs_response and isinstance(told, dict) and "kind" in told:
                event["responseObject"] = self._trimmed(told)
        if decision.logs_request and stage != "RequestReceived" and self._request.body:
            if self._object is None:
                body = readable(self._request.body, self._request.header(b"content-type"))
                self._object = self._trimmed(body)
            if self._object is not None:
                event["requestObject"] = self._object
        try:
            return orjson.dumps(event) + b"\n"
        except TypeError:  # a body that is nested too deeply must not hide the request
            return orjson.dumps({k: v for k, v in event.items() if "Object" not in k}) + b"\n"

    def _trimmed(self, obj: Any) -> Any:
        if not self.decision.omit_managed_fields or not isinstance(obj, dict):
            return obj
        if isinstance(obj.get("items"), list):
            return {**obj, "items": [_unmanaged(each) for each in obj["items"]]}
        return _unmanaged(obj)


def _unmanaged(obj: Any) -> Any:
    metadata = obj.get("metadata") if isinstance(obj, dict) else None
    if not isinstance(metadata, dict):
        return obj
    return {**obj, "metadata": {k: v for k, v in metadata.items() if k != "managedFields"}}


def readable(body: bytes, content_type: str) -> Any:
    """Decode a body; None if its type is unknown or it is invalid."""
    try:
        if body[:4] == MAGIC:
            unknown = read_envelope(body)
            group, _, version = unknown.api_version.rpartition("/")
            type_ = type_of_gvk(group, version, unknown.kind)
            kind = {"kind": unknown.kind, "apiVersion": unknown.api_version}
            return kind if type_ is None else {**kind, **read_object(type_, unknown.raw)}
        if "yaml" in content_type:
            return yaml_codec.load(body, is_manifest=True)
        return orjson.loads(body) if "json" in content_type else None
    except (ValueError, RecursionError, ProtobufError):
        return None


def _sources(request: Request) -> list[str]:
    forwarded = [each.strip() for each in request.header(b"x-forwarded-for").split(",")]
    found = [each for each in (*forwarded, request.header(b"x-real-ip")) if each]
    if request.peer.address is not None:
        found.append(request.peer.address.host)
    return list(dict.fromkeys(found))


def _reference(info: RequestInfo) -> Obj:
    given = {
        "resource": info.resource,
        "namespace": info.namespace,
        "name": attributes_of(info).name,
        "apiGroup": info.group,
        "apiVersion": info.version,
        "subresource": info.subresource,
    }
    return {key: value for key, value in given.items() if value}


def _shown(user: User) -> Obj:
    given = {
        "username": user.name,
        "uid": user.uid,
        "groups": list(user.groups),
        "extra": {key: list(values) for key, values in user.extra.items()},
    }
    return {key: value for key, value in given.items() if value}


def _status(answer: Answer, told: Any) -> Obj:
    status: Obj = {"metadata": {}}
    if isinstance(answer, UpgradeResponse):
        return {**status, "code": 101}
    if isinstance(told, dict) and told.get("kind") == "Status":
        for key in ("status", "message", "reason", "details"):
            if told.get(key):
                status[key] = told[key]
    return {**status, "code": answer.status}
