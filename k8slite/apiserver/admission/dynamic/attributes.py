"""The subject of admission: an operation on an object, in any version of its kind."""

from __future__ import annotations

from typing import Any

import orjson

from k8slite.api.encoding.codec import IGNORE, Expected, from_parsed
from k8slite.api.equality import json_equal
from k8slite.api.kinds import NAMESPACES, Kind
from k8slite.api.meta import Obj
from k8slite.apiserver.request.call import Call
from k8slite.apiserver.request.custom_versions import in_version
from k8slite.apiserver.request.options import is_dry_run
from k8slite.apiserver.strategies.table import strategy_of
from k8slite.apiserver.user import SERVER

CREATE, UPDATE, DELETE, CONNECT = "CREATE", "UPDATE", "DELETE", "CONNECT"
_OPTIONS = {CREATE: "CreateOptions", UPDATE: "UpdateOptions", DELETE: "DeleteOptions"}
_EXEMPT = frozenset(
    f"{plural}.admissionregistration.k8s.io"
    for plural in (
        "mutatingwebhookconfigurations",
        "validatingwebhookconfigurations",
        "mutatingadmissionpolicies",
        "mutatingadmissionpolicybindings",
        "validatingadmissionpolicies",
        "validatingadmissionpolicybindings",
    )
)


def is_exempt(call: Call) -> bool:
    """Return whether policies and webhooks are skipped: for their own configurations, so that a
    wrong one can still be corrected, and for the server's own writes.
    """
    return call.kind.resource in _EXEMPT or call.user is SERVER


class Attributes:
    """One operation. `new` is None for a deletion, `old` for a creation.

    `body` is the kind of a subresource's body, if that is an object of its own: a Scale, a Binding,
    or options of a connection. It does not depend on the version of the resource. `options` gives
    the fields of the DeleteOptions.
    """

    def __init__(
        self,
        call: Call,
        operation: str,
        new: Obj | None,
        old: Obj | None,
        body: Expected | None = None,
        options: Obj | None = None,
    ) -> None:
        self.call = call
        self.kind = call.kind
        self.body = body
        self.operation = operation
        self.subresource = call.info.subresource
        self.namespace = call.namespace
        self.new = new
        self.old = old
        self._given = options or {}
        self._named: Obj = (new or old or {}).get("metadata") or {}

    @property
    def name(self) -> str:
        """The object's name; empty if it is yet to be generated."""
        return self._named.get("name") or self.call.info.name

    def namespace_object(self) -> Obj | None:
        """Return the object's namespace, or None for cluster-scoped kinds."""
        if not self.kind.namespaced:
            return None
        entry = self.call.context.watch_cache.cache(NAMESPACES).get("", self.namespace)
        return {"apiVersion": "v1", "kind": "Namespace", **entry.parsed()} if entry else None

    def namespace_labels(self) -> Any:
        """Return the labels that namespace selectors match, or None if there is no namespace."""
        if self.kind.resource == NAMESPACES.resource:
            return ((self.new or self.old or {}).get("metadata") or {}).get("labels") or {}
        found = self.namespace_object()
        if found is None:
            return {} if self.kind.namespaced else None
        return found["metadata"].get("labels") or {}

    def versions(self) -> list[Kind]:
        """Return the kind, and the other versions in which its objects are served."""
        kind = self.kind
        served = self.call.context.kinds.versions(self.kind)
        return [kind, *(each for each in served if each.api_version != kind.api_version)]

    async def shown_as(self, kind: Kind, obj: Obj | None) -> Obj | None:
        """Convert an object to this version.

        The result is a copy unless the version is the same.
        """
        if obj is None or kind is self.kind or self.body is not None:
            return obj
        return await in_version(self.call.context, self.kind, kind, obj)

    async def take(self, kind: Kind, patched: Obj) -> bool:
        """Replace `new` by a changed object in this version. Returns whether it differs.

        Raises ApiError.
        """
        call = self.call
        assert self.new is not None
        decoded = from_parsed(patched, self.body or kind, IGNORE, body=orjson.dumps(patched)).obj
        if self.body is not None:
            return self._become(decoded)
        if kind is not call.kind:
            decoded = await in_version(call.context, kind, call.kind, decoded)
        strategy = strategy_of(call.kind)
        strategy.decoded(call, decoded, IGNORE)
        strategy.defaults(call, decoded)
        return self._become(decoded)

    def _become(self, obj: Obj) -> bool:
        assert self.new is not None
        if json_equal(obj, self.new):
            return False
        self.new.clear()
        self.new.update(obj)
        return True

    def request(self, kind: Kind, uid: str) -> Obj:
        """Return the AdmissionRequest, without the objects."""
        call, asked = self.call, self.kind
        user: Obj = {"username": call.user.name, "groups": list(call.user.groups)}
        if call.user.uid:
            user["uid"] = call.user.uid
        if call.user.extra:
            user["extra"] = {key: list(values) for key, values in call.user.extra.items()}
        request: Obj = {
            "uid": uid,
            "kind": _gvk(self.body or kind),
            "resource": {"group": kind.group, "version": kind.version, "resource": kind.plural},
            "requestKind": _gvk(self.body or asked),
            "requestResource": {
                "group": asked.group,
                "version": asked.version,
                "resource": asked.plural,
            },
            "operation": self.operation,
            "userInfo": user,
            "dryRun": is_dry_run(call),
            "options": None if self.operation == CONNECT else self._options(),
        }
        if self.subresource:
            request["subResource"] = request["requestSubResource"] = self.subresource
        name = "" if call.info.verb == "deletecollection" else call.info.name or self.name
        if name:
            request["name"] = name
        if namespace := self.name if asked is NAMESPACES else self.namespace:
            request["namespace"] = namespace
        return request

    def _options(self) -> Obj:
        call = self.call
        kind = _OPTIONS[self.operation]
        options: Obj = {"apiVersion": "meta.k8s.io/v1", "kind": kind, **self._given}
        for key in ("fieldManager", "fieldValidation"):
            if call.param(key) and self.operation != DELETE:
                options[key] = call.param(key)
        if is_dry_run(call):
            options["dryRun"] = ["All"]
        return options


def _gvk(kind: Kind | Expected) -> Obj:
    return {"group": kind.group, "version": kind.version, "kind": kind.kind}
